<!-- A folder with its entries, and all actions on them. -->
<script lang="ts">
  import { untrack } from 'svelte'
  import { dialogs } from '../app/dialogs.svelte'
  import { listen } from '../app/live'
  import { driveAddress, router } from '../app/route.svelte'
  import * as files from '../api/files'
  import { ApiError } from '../api/http'
  import { homeOf } from '../api/place'
  import type { Entry } from '../api/types'
  import * as actions from '../folder/actions'
  import EntryGrid from '../folder/EntryGrid.svelte'
  import { folder } from '../folder/folder.svelte'
  import FolderBar from '../folder/FolderBar.svelte'
  import { chain, parentOf } from '../folder/path'
  import { picturesOf } from '../folder/pictures'
  import { Selection } from '../folder/selection.svelte'
  import { shared } from '../folder/shared.svelte'
  import ShareMarks from '../folder/ShareMarks.svelte'
  import { sharing } from '../folder/sharing.svelte'
  import { view } from '../folder/view.svelte'
  import ViewSwitch from '../folder/ViewSwitch.svelte'
  import Button from '../ui/Button.svelte'
  import Icon from '../ui/Icon.svelte'
  import IconButton from '../ui/IconButton.svelte'
  import Jar from '../ui/Jar.svelte'
  import { foundInPicker, isTyping } from '../upload/dropped'
  import DropZone from '../upload/DropZone.svelte'
  import { receive } from '../upload/receive'
  import { tray } from '../upload/tray.svelte'
  import { inWords } from '../words/errors'
  import { harmless, managing, t } from '../words/words'

  const { path }: { path: string } = $props()
  const selection = new Selection()
  const chosen = $derived(selection.entries(folder.entries))
  const name = $derived(shared.title(path))
  const home = $derived(homeOf(path))
  const dropOn = (to: string) => actions.moverTo(chosen, to)
  const steps = $derived([
    ...(shared.isInSpace(path) ? [] : home ? [{ title: t('nav_with_me'), address: '/with-me' }] : [{ title: t('files_home'), address: driveAddress(''), drop: dropOn('') }]),
    ...chain(path).map((step) => ({ title: shared.title(step), address: driveAddress(step), drop: dropOn(step) })),
  ])
  /** Links and members of a folder also reach everything below it. */
  const above = $derived([...(home ? [] : ['/']), ...chain(path)])
  const marks = $derived(above.map(sharing.of))
  const isUnknown = $derived(shared.isUnknown(path))
  const isGone = $derived(folder.error instanceof ApiError && folder.error.status === 404)
  /** Where the user can go from a folder that is gone. */
  const top = $derived(isUnknown || path === home ? '' : home)
  let fileInput = $state<HTMLInputElement>()
  let folderInput = $state<HTMLInputElement>()

  $effect(() => {
    const opened = path
    untrack(() => {
      selection.clear()
      selection.active = 0
      shared.learn([opened])
      void folder.open(opened)
    })
  })
  $effect(() => {
    const from = home
    return listen(() => files.latestCursor(from), () => void (isGone ? folder.open(path) : folder.refresh()))
  })
  // No event says that a share has ended.
  $effect(() => {
    if (isUnknown) untrack(() => void folder.open(path))
  })
  // Show uploaded files at once, even if no events come from the server.
  $effect(() => {
    if (tray.active === 0) void folder.refresh()
  })

  $effect(() => sharing.watch(above))

  const share = () => actions.attempt(async () => (dialogs.open = { is: 'share', entry: await files.metadata(path) }))

  function key(event: KeyboardEvent, entries: Entry[]) {
    const control = event.ctrlKey || event.metaKey
    if (actions.pressed(event, entries)) return
    if (event.key === 'Backspace' && path) router.go(driveAddress(parentOf(path)))
    else if (event.key === 'u' && !control) actions.ifWritable(path, () => fileInput?.click())
    else return
    event.preventDefault()
  }

  async function picked(event: Event & { currentTarget: HTMLInputElement }) {
    const input = event.currentTarget
    const found = foundInPicker(input.files ?? [])
    input.value = ''
    await actions.attempt(() => tray.add(path, found))
  }

  /** Pastes entries of the drive. `DropZone` handles pasted local files. */
  function onpaste(event: ClipboardEvent) {
    const hasFiles = event.clipboardData?.types.includes('Files')
    if (!hasFiles && !isTyping(event)) actions.paste(path)
  }
</script>

<svelte:window {onpaste} />
<svelte:head><title>{harmless(name)} · {t('product')}</title></svelte:head>

<h1 class="only-read-aloud">{name}</h1>
{#if isGone}
  <div class="gone" role="alert">
    <Jar size={64} />
    <p>{t(home ? 'folder_missing_shared' : 'folder_missing')}</p>
    <a href={driveAddress(top)} onclick={router.follow}>{t('folder_go_to', { name: shared.title(top) })}</a>
  </div>
{:else}
  <FolderBar chosen={chosen.length} {steps} items={actions.menuOf(chosen, folder.entries)} isDragging={selection.isDragged}>
    {#snippet tools()}
      {#if shared.isManaged(path)}<span class="marks"><ShareMarks hasLink={marks.some(({ hasLink }) => hasLink)} members={Math.max(...marks.map(({ members }) => members))} /></span>{/if}
      {#if shared.folders && !isUnknown && shared.isForLooking(path)}<span class="role" title={t('read_only')}><Icon name="eye" size={16} />{t('view_only')}</span>{/if}
      <ViewSwitch />
      {#if !shared.isForLooking(path)}<IconButton icon="pulse" label={t('activity')} onclick={() => (dialogs.open = { is: 'activity', folder: path })} />{/if}
    {/snippet}
    {#if shared.isManaged(path)}
      {#if path !== home}<Button title={t('share_title', { name })} onclick={share}><Icon name="link" size={18} />{t('share')}</Button>{/if}
      <Button title={t('rewind')} onclick={() => (dialogs.open = { is: 'rewind', folder: path })}><Icon name="history" size={18} /><span class={{ spare: path }}>{t('rewind')}</span></Button>
    {/if}
    {#if !shared.isForLooking(path)}
      <Button onclick={() => (dialogs.open = { is: 'new folder', folder: path })}><Icon name="plus" size={18} /><span class="word">{t('new_folder')}</span></Button>
      <Button onclick={() => folderInput?.click()}><Icon name="folderUp" size={18} /><span class="word">{t('upload_folder')}</span></Button>
      <Button weight="main" onclick={() => fileInput?.click()}><Icon name="upload" size={18} />{t('upload_files')}</Button>
    {/if}
  </FolderBar>
  {#if shared.isInSpace(home)}
    {#key home}{#await managing(import('../folder/SpaceBar.svelte')).catch(() => undefined) then loaded}{#if loaded}<loaded.default {home} />{/if}{/await}{/key}
  {/if}
  <input type="file" multiple hidden bind:this={fileInput} onchange={picked} data-role="files" />
  <input type="file" webkitdirectory hidden bind:this={folderInput} onchange={picked} data-role="folder" />

  {#if folder.error}
    <p class="problem" role="alert">
      {inWords(folder.error)} <Button onclick={() => folder.open(path)}>{t('try_again')}</Button>
    </p>
  {/if}
  <EntryGrid
    entries={folder.entries}
    {selection}
    order={folder.order}
    sort={(order) => folder.sort(order)}
    open={(entry) => actions.open(entry, folder.entries)}
    {key}
    items={actions.menuOf(chosen, folder.entries)}
    moverTo={(entry, entries) => actions.moverTo(entries, entry.path)}
    receive={shared.isForLooking(path) ? undefined : (entry, data) => receive(entry.path, data)}
    tiles={view.tiles}
    {picturesOf}
    marksShared
    authorOf={actions.authorOf}
    isLoading={folder.loading}
  >
    {#snippet empty()}
      {#if !folder.error}
        <Jar size={64} />
        <p><strong>{t('folder_empty')}</strong></p>
        {#if !shared.isForLooking(path)}<p>{t('folder_empty_hint')}</p>{/if}
      {/if}
    {/snippet}
  </EntryGrid>
  <p class="foot" aria-live="polite">{folder.loading ? t('loading') : t('entries', { count: folder.entries.length })}</p>

  <DropZone folder={path} {name} isReadOnly={shared.isForLooking(path)} />
{/if}

<style>
  .marks {
    display: flex;
    gap: var(--gap-1);
    margin-inline: var(--gap-2);
  }
  .role {
    display: flex;
    flex: none;
    align-items: center;
    gap: var(--gap-1);
    margin-inline: var(--gap-2);
    color: var(--ink-soft);
    font-size: var(--text-small);
  }
  .gone {
    display: grid;
    justify-items: center;
    gap: var(--gap-3);
    margin: auto;
    text-align: center;
  }
  .foot {
    padding: var(--gap-2) var(--gap-1) 0;
    color: var(--ink-soft);
    font-size: var(--text-small);
  }
  .problem {
    padding: var(--gap-3) var(--gap-4);
    color: var(--danger);
    background: var(--danger-tint);
    border-radius: var(--radius);
    margin-bottom: var(--gap-3);
  }
  /* The path needs the space. */
  @media (68rem < width <= 100rem) {
    .spare {
      position: absolute;
      width: 1px;
      height: 1px;
      overflow: hidden;
      clip-path: inset(50%);
    }
  }
</style>
