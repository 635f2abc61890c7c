<!-- Above the folders of a team space: its usage, its trash, its members, its name, and its held devices. -->
<script lang="ts">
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
  import { tray } from '../upload/tray.svelte'
  import { bytes, t, usedOf, type Word } from '../words/words'
  import { attempt } from './actions'
  import { shared } from './shared.svelte'

  const LOOK_MS = 20_000
  const { home }: { home: string } = $props()
  const info = new Asked(() => account(home))
  const name = $derived(shared.title(home))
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
  <p>
    {#if info.value}
      {@const { quota, bucket } = info.value}
      {usedOf(quota.used, quota.limit)}
      <span>· {t('space_details', { versions: bytes(quota.versions), trash: bytes(quota.trash), bucket })}</span>
    {/if}
  </p>
  {#if !shared.isForLooking(home)}{@render tool('trash', 'nav_trash', () => router.go(trashAddress(home)))}{/if}
  {#if shared.isManaged(home)}
    {@render tool('people', 'team_members', () => (hasMembers = true))}
    {@render tool('pen', 'space_rename', () => (isRenaming = true))}
  {/if}
</section>
{#if hasMembers}<Dialog title={t('team_members_of', { name })} {close}><Members path={home} /></Dialog>{/if}
{#if isRenaming}
  <NameDialog title={t('rename_title', { name })} label={t('rename_name')} {name} note={t('space_rename_text')} submit={retitle} close={() => (isRenaming = false)} />
{/if}

<style>
  section {
    display: flex;
    align-items: center;
    min-height: var(--target);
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
  @media (max-width: 40rem) {
    span {
      position: absolute;
      width: 1px;
      height: 1px;
      overflow: hidden;
      clip-path: inset(50%);
    }
  }
</style>
