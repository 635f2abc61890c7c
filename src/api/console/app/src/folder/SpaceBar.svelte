<!-- Above the folders of a team space: its usage, its trash, its members, and its held devices. -->
<script lang="ts">
  import { account } from '../api/spaces'
  import { Asked, repeat } from '../app/asked.svelte'
  import { router, trashAddress } from '../app/route.svelte'
  import Held from '../panels/Held.svelte'
  import Members from '../panels/Members.svelte'
  import Button from '../ui/Button.svelte'
  import Dialog from '../ui/Dialog.svelte'
  import Icon from '../ui/Icon.svelte'
  import { tray } from '../upload/tray.svelte'
  import { asSet, bytes, t } from '../words/words'
  import { shared } from './shared.svelte'

  const LOOK_MS = 20_000
  const { home }: { home: string } = $props()
  const info = new Asked(() => account(home))
  const name = $derived(shared.title(home))
  let hasMembers = $state(false)

  $effect(() => (tray.active === 0 ? repeat(LOOK_MS, info.ask) : undefined))

  function close() {
    hasMembers = false
    // The user's own role may have changed.
    void shared.load().catch(() => {})
  }
</script>

{#if shared.isManaged(home)}<Held {home} devices={info.value?.held ?? []} answered={info.ask} />{/if}
<section aria-label={t('space_named', { name })}>
  <p>
    {#if info.value}
      {@const { quota, bucket } = info.value}
      {quota.limit ? t('quota_of', { used: bytes(quota.used), limit: asSet(quota.limit) }) : t('quota_used', { used: bytes(quota.used) })} · {t('space_bucket', { name: bucket })}
    {/if}
  </p>
  {#if !shared.isForLooking(home)}<Button weight="quiet" onclick={() => router.go(trashAddress(home))}><Icon name="trash" size={18} />{t('nav_trash')}</Button>{/if}
  {#if shared.isManaged(home)}<Button weight="quiet" onclick={() => (hasMembers = true)}><Icon name="people" size={18} />{t('team_members')}</Button>{/if}
</section>
{#if hasMembers}<Dialog title={t('team_members_of', { name })} {close}><Members path={home} /></Dialog>{/if}

<style>
  section {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: var(--gap-2);
    padding-inline-start: var(--gap-2);
  }
  p {
    flex: 1 1 12rem;
    font-size: 0.875rem;
    color: var(--ink-soft);
    overflow-wrap: anywhere;
  }
</style>
