<!-- Above the folders of a team space: its usage, its trash, its members, its name, and its held devices. -->
<script lang="ts">
  import { isNearlyFull, partsOf } from '../account/storage'
  import { account, rename } from '../api/spaces'
  import { Asked, repeat } from '../app/asked.svelte'
  import { afterChanges } from '../app/live'
  import { router, trashAddress } from '../app/route.svelte'
  import Held from '../panels/Held.svelte'
  import Members from '../panels/Members.svelte'
  import NameDialog from '../panels/NameDialog.svelte'
  import Button from '../ui/Button.svelte'
  import Dialog from '../ui/Dialog.svelte'
  import Icon from '../ui/Icon.svelte'
  import type { IconName } from '../ui/icons'
  import Meter from '../ui/Meter.svelte'
  import Notice from '../ui/Notice.svelte'
  import { tray } from '../upload/tray.svelte'
  import { t, usedOf, type Word } from '../words/words'
  import { attempt } from './actions'
  import { shared } from './shared.svelte'

  const LOOK_MS = 20_000
  const { home }: { home: string } = $props()
  const info = new Asked(() => account(home))
  const name = $derived(shared.title(home))
  const quota = $derived(info.value?.quota)
  let hasMembers = $state(false)
  let isRenaming = $state(false)

  $effect(() => (tray.active === 0 ? repeat(LOOK_MS, info.ask) : undefined))
  $effect(() => afterChanges(info.ask))

  const retitle = (title: string) => attempt(() => rename(home, title).then(() => shared.load()))

  function close() {
    hasMembers = false
    // The user's own role may have changed.
    void shared.load().catch(() => {})
  }
</script>

{#snippet tool(icon: IconName, word: Word, run: () => void)}
  <Button weight="quiet" title={t(word)} onclick={run}><Icon name={icon} size={18} /><span>{t(word)}</span></Button>
{/snippet}

{#if shared.isManaged(home)}<Held {home} devices={info.value?.held ?? []} answered={info.ask} />{/if}
<section aria-label={t('space_named', { name })}>
  {#if quota?.limit}<div class="meter"><Meter role="meter" label={t('usage')} part={quota.used} whole={quota.limit} bad={isNearlyFull(quota)} /></div>{/if}
  <p>
    {#if quota}
      {usedOf(quota.used, quota.limit)}
      <span>({partsOf(quota)})</span>
    {/if}
  </p>
  {#if !shared.isForLooking(home)}{@render tool('trash', 'nav_trash', () => router.go(trashAddress(home)))}{/if}
  {#if shared.isManaged(home)}
    {@render tool('people', 'team_members', () => (hasMembers = true))}
    {@render tool('pen', 'space_rename', () => (isRenaming = true))}
  {/if}
</section>
{#if quota && isNearlyFull(quota) && !shared.isForLooking(home)}
  <div class="warning"><Notice tone="warn">{t(shared.isManaged(home) ? 'space_nearly_full' : 'space_nearly_full_ask')}</Notice></div>
{/if}
{#if hasMembers && shared.isManaged(home)}<Dialog title={t('team_members_of', { name })} {close}><Members path={home} /></Dialog>{/if}
{#if isRenaming}
  <NameDialog title={t('rename_title', { name })} label={t('rename_name')} {name} note={t('space_rename_text')} submit={retitle} close={() => (isRenaming = false)} />
{/if}

<style>
  section {
    display: flex;
    align-items: center;
    min-height: var(--target);
  }
  .meter {
    width: 5rem;
    margin-inline-end: var(--gap-2);
  }
  .warning {
    margin-bottom: var(--gap-2);
    font-size: var(--text-small);
  }
  p {
    flex: 1;
    font-size: var(--text-small);
    color: var(--ink-soft);
    overflow-wrap: anywhere;
  }
  section :global(button) {
    padding: 0 var(--gap-3);
    font-size: var(--text-small);
  }
  @media (max-width: 68rem) {
    .meter,
    p span {
      display: none;
    }
    section :global(button) {
      flex-direction: column;
      gap: 0;
      padding: 0 var(--gap-2);
      font-size: 0.6875rem;
      font-weight: 400;
    }
  }
</style>
