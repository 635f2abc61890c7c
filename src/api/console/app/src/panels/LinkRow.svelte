<!-- A share link with its URL and its limits. It can be changed and revoked. -->
<script lang="ts">
  import * as links from '../api/links'
  import type { ShareLink } from '../api/types'
  import { copyText, toasts } from '../app/toasts.svelte'
  import { attempt } from '../folder/actions'
  import { shared } from '../folder/shared.svelte'
  import Button from '../ui/Button.svelte'
  import Icon from '../ui/Icon.svelte'
  import QrCode from '../ui/QrCode.svelte'
  import { dateTime, harmless, t } from '../words/words'
  import LinkTerms from './LinkTerms.svelte'

  const { link, path = false, changed }: { link: ShareLink; path?: boolean; changed: () => void } = $props()

  let scanned = $state(false)
  let editing = $state(false)
  const limits = $derived(
    [
      t(`role_${link.role}`),
      link.has_password && t('share_has_password'),
      link.expires && t('share_until', { date: dateTime(link.expires) }),
      link.role !== 'drop' && (link.max_downloads ? t('share_count_of', { count: link.downloads, max: link.max_downloads }) : t('share_count', { count: link.downloads })),
    ].filter(Boolean),
  )

  const revoke = () =>
    attempt(async () => {
      await links.revoke(link.id)
      toasts.say(t('share_revoked'))
      changed()
    })
</script>

<li>
  {#if path}<p class="path">{harmless(typeof link.path === 'string' ? shared.location(link.path) : t('share_gone'))}</p>{/if}
  {#if link.url}
    {const url = $derived(link.url)}
    <div class="address">
      <Button weight="main" onclick={() => copyText(url)}><Icon name="link" size={18} />{t('share_copy')}</Button>
      <input type="text" readonly value={url} aria-label={t('share_link')} onfocus={(event) => event.currentTarget.select()} />
    </div>
  {/if}
  <p class="limits">{limits.join(' · ')}</p>
  <div class="buttons">
    {#if link.url}<Button aria-expanded={scanned} onclick={() => (scanned = !scanned)}>{t('share_qr')}</Button>{/if}
    <Button aria-expanded={editing} onclick={() => (editing = !editing)}>{t('edit')}</Button>
    <Button danger onclick={revoke}>{t('share_revoke')}</Button>
  </div>
  {#if editing}<LinkTerms {link} saved={() => ((editing = false), changed())} />{/if}
  {#if scanned && link.url}<QrCode text={link.url} label={t('share_qr')} />{/if}
</li>

<style>
  li {
    display: grid;
    gap: var(--gap-2);
    padding: var(--gap-3) 0;
    border-top: 1px solid var(--line);
  }
  .path {
    font-weight: 600;
    overflow-wrap: anywhere;
  }
  .address {
    display: flex;
    gap: var(--gap-2);
  }
  input {
    flex: 1;
    width: 0;
    padding: 0 var(--gap-2);
    font: var(--text-small) var(--font-mono);
    background: var(--surface-sunken);
    border: 1px solid var(--line);
    border-radius: var(--radius);
  }
  .limits {
    font-size: var(--text-small);
    color: var(--ink-soft);
  }
  .buttons {
    display: flex;
    flex-wrap: wrap;
    gap: var(--gap-2);
  }
  .buttons :global(button) {
    min-height: var(--target-small);
    font-size: var(--text-small);
  }
</style>
