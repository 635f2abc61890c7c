<!-- Changes the end, the download limit and the password of a link. Only what the user changed is sent. -->
<script lang="ts">
  import { untrack } from 'svelte'
  import * as links from '../api/links'
  import type { ShareLink } from '../api/types'
  import { toasts } from '../app/toasts.svelte'
  import { attempt } from '../folder/actions'
  import Button from '../ui/Button.svelte'
  import Field from '../ui/Field.svelte'
  import { localDay, t } from '../words/words'

  const { link, saved }: { link: ShareLink; saved: () => void } = $props()
  const before = untrack(() => ({ expires: link.expires ? localDay(new Date(link.expires)) : '', downloads: String(link.max_downloads ?? '') }))
  let typed = $state({ ...before, password: '', isOpen: false })

  function onsubmit(event: SubmitEvent) {
    event.preventDefault()
    const downloads = String(typed.downloads ?? '')
    void attempt(async () => {
      await links.update(link.id, {
        // The link works until the end of the chosen day in local time.
        expires: typed.expires === before.expires ? undefined : typed.expires ? new Date(`${typed.expires}T23:59:59`).toISOString() : null,
        max_downloads: downloads === before.downloads ? undefined : downloads ? Number(downloads) : null,
        password: typed.isOpen ? null : typed.password || undefined,
      })
      toasts.say(t('user_saved'))
      saved()
    })
  }
</script>

<form {onsubmit}>
  <Field label={t('share_expires')} type="date" bind:value={typed.expires} />
  {#if link.role !== 'drop'}<Field label={t('share_downloads')} type="number" min="1" bind:value={typed.downloads} />{/if}
  <Field label={t(link.has_password ? 'share_new_password' : 'share_password')} type="password" autocomplete="new-password" disabled={typed.isOpen} bind:value={typed.password} />
  {#if link.has_password}<label><input type="checkbox" bind:checked={typed.isOpen} />{t('share_no_password')}</label>{/if}
  <Button type="submit" weight="main">{t('save')}</Button>
</form>

<style>
  form {
    display: flex;
    flex-wrap: wrap;
    align-items: end;
    gap: var(--gap-3);
  }
  form :global(.field) {
    flex: 1 1 11rem;
  }
  label {
    display: flex;
    align-items: center;
    gap: var(--gap-2);
    min-height: var(--target);
    accent-color: var(--clay);
  }
</style>
