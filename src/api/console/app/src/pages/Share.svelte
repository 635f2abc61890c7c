<!-- The page of a share link. Visitors see only what is shared, and nothing of the account. -->
<script lang="ts">
  import { untrack } from 'svelte'
  import { detector } from '../api/contents'
  import { ApiError } from '../api/http'
  import * as share from '../api/share'
  import type { Entry, FileEntry } from '../api/types'
  import { router } from '../app/route.svelte'
  import { toasts } from '../app/toasts.svelte'
  import { download } from '../folder/archives'
  import EntryGrid from '../folder/EntryGrid.svelte'
  import FileIcon from '../folder/FileIcon.svelte'
  import { kindOf } from '../folder/kind'
  import { sorted, type Order } from '../folder/order'
  import { chain, nameOf, parentOf } from '../folder/path'
  import Picture from '../folder/Picture.svelte'
  import { thumbnails, type ThumbnailOf } from '../folder/pictures'
  import { Selection } from '../folder/selection.svelte'
  import Button from '../ui/Button.svelte'
  import Field from '../ui/Field.svelte'
  import Icon from '../ui/Icon.svelte'
  import IconButton from '../ui/IconButton.svelte'
  import Jar from '../ui/Jar.svelte'
  import Toasts from '../ui/Toasts.svelte'
  import { byLink } from '../upload/door'
  import DropBox from '../upload/DropBox.svelte'
  import { foundInPicker } from '../upload/dropped'
  import DropZone from '../upload/DropZone.svelte'
  import { receive } from '../upload/receive'
  import { tray } from '../upload/tray.svelte'
  import Tray from '../upload/Tray.svelte'
  import { inWords } from '../words/errors'
  import { bytes, harmless, t } from '../words/words'

  const { token }: { token: string } = $props()
  type State = { is: 'asking' } | { is: 'locked' } | { is: 'gone' } | { is: 'failed'; error: unknown } | { is: 'open'; shared: share.Shared }

  let shown = $state.raw<State>({ is: 'asking' })
  let path = $state('')
  let password = $state('')
  let problem = $state('')
  let input = $state<HTMLInputElement>()
  const selection = new Selection()
  let order = $state.raw<Order>({ by: 'name', down: false })
  const entries = $derived(shown.is === 'open' ? sorted(shown.shared.entries, order) : [])
  const addressOf = (at: string, inline: boolean) => share.contentAddress(token, at, inline)
  const thumbnailOf: ThumbnailOf = (file, size) => share.thumbnailAddress(token, file, size)
  const chosen = $derived(selection.entries(entries))
  const preview = $derived(shown.is === 'open' && router.previewed !== null ? [shown.shared.entry, ...entries].find((entry) => entry.path === router.previewed) : undefined)
  let wantsTiles = $state<boolean>()
  // A folder that has mostly pictures begins as tiles.
  const tiles = $derived(wantsTiles ?? 2 * entries.filter((entry) => entry.type === 'file' && kindOf(entry) === 'image').length > entries.length)
  const downloadChosen = () => download(chosen, { file: (at) => addressOf(at, false), archive: (at) => share.archiveAddress(token, at) }, chosen.length === entries.length)

  /** The original counts as a download, so it only stands in for the thumbnail of a link without a limit. */
  async function picturesOfShared(file: FileEntry): Promise<string[]> {
    const isFree = kindOf(file) === 'image' && (await share.isUnlimited(token, file.path))
    const all = [...thumbnails(file, thumbnailOf, 'large'), ...(isFree ? [addressOf(file.path, true)] : [])]
    return file.mime_type === 'image/gif' ? all.reverse() : all
  }

  tray.leadTo(byLink(untrack(() => token)))
  const loadFirst = () => load(parentOf(router.previewed ?? ''))
  void loadFirst()
  $effect(() => {
    if (tray.active === 0 && tray.uploads.length > 0) untrack(() => void load(path))
  })

  async function load(at: string) {
    try {
      const shared = await share.list(token, at)
      for (let page = shared; page.has_more; ) {
        page = await share.list(token, at, page.cursor)
        shared.entries.push(...page.entries)
      }
      path = at
      selection.clear()
      shown = { is: 'open', shared }
    } catch (error) {
      const status = error instanceof ApiError ? error.status : 0
      if (status === 401 || status === 403) shown = { is: 'locked' }
      else if (status === 404 || status === 410) shown = { is: 'gone' }
      else shown = { is: 'failed', error }
    }
  }

  async function unlock(event: SubmitEvent) {
    event.preventDefault()
    problem = ''
    try {
      await share.unlock(token, password)
      await loadFirst()
    } catch (error) {
      const wrong = error instanceof ApiError && (error.status === 401 || error.status === 403)
      problem = wrong ? t('public_wrong') : inWords(error)
    }
    password = ''
  }

  function open(entry: Entry) {
    if (entry.type === 'folder') void load(entry.path)
    else router.preview(entry.path)
  }

  function picked(event: Event & { currentTarget: HTMLInputElement }) {
    const found = foundInPicker(event.currentTarget.files ?? [])
    event.currentTarget.value = ''
    void tray.add(path, found)
  }
</script>

<div class="shell">
  <header><Jar size={28} /><span>{t('product')}</span></header>
  <main>
    {#if shown.is === 'asking'}
      <p>{t('loading')}</p>
    {:else if shown.is === 'gone'}
      <div class="card"><h1>{t('product')}</h1><p>{t('public_gone')}</p></div>
    {:else if shown.is === 'failed'}
      <div class="card"><p role="alert">{inWords(shown.error)}</p><Button onclick={() => load(path)}>{t('try_again')}</Button></div>
    {:else if shown.is === 'locked'}
      <form class="card" onsubmit={unlock}>
        <h1>{t('public_locked')}</h1>
        <Field label={t('signin_password')} type="password" required bind:value={password} {problem} />
        <Button type="submit" weight="main">{t('public_unlock')}</Button>
      </form>
    {:else if shown.shared.role === 'drop'}
      <DropBox owner={shown.shared.owner ?? ''} folder={shown.shared.entry.name || t('files_home')} pick={() => input?.click()} />
      <input type="file" multiple hidden bind:this={input} onchange={picked} />
      <DropZone folder="" name={shown.shared.entry.name} />
    {:else}
      {const { entry, role } = $derived(shown.shared)}
      <div class="bar">
        <h1>{harmless(entry.name || nameOf(path))}</h1>
        {#if entry.type === 'folder'}
          <IconButton icon={tiles ? 'menu' : 'tiles'} label={t(tiles ? 'view_list' : 'view_tiles')} onclick={() => (wantsTiles = !tiles)} />
          {#if chosen.length > 0}
            <Button onclick={downloadChosen}><Icon name="download" size={18} />{t('download_chosen', { count: chosen.length })}</Button>
          {:else}
            <a href={share.archiveAddress(token, path)} download><Icon name="download" size={18} />{t('download_folder')}</a>
          {/if}
        {/if}
        {#if role !== 'view' && entry.type === 'folder'}
          <Button weight="main" onclick={() => input?.click()}><Icon name="upload" size={18} />{t('upload_files')}</Button>
          <input type="file" multiple hidden bind:this={input} onchange={picked} />
          <DropZone folder={path} name={nameOf(path) || entry.name} />
        {/if}
      </div>
      {#if entry.type === 'file'}
        <div class="file">
          <p>{bytes(entry.size)}</p>
          <Button onclick={() => open(entry)}><Icon name="eye" size={18} />{t('preview')}</Button>
          <a class="main" href={addressOf(entry.path, false)} download={entry.name}><Icon name="download" size={18} />{t('download')}</a>
        </div>
        <div class="picture">
          {#await picturesOfShared(entry) then addresses}<Picture {addresses} alt={harmless(entry.name)}><FileIcon {entry} size={72} /></Picture>{/await}
        </div>
      {:else}
        {#if path}
          <nav aria-label={t('breadcrumbs')}>
            {#each ['', ...chain(path)] as step (step)}
              <Button weight="quiet" disabled={step === path} onclick={() => load(step)}>{harmless(nameOf(step)) || t('files_home')}</Button>
            {/each}
          </nav>
        {/if}
        <EntryGrid
          {entries}
          {selection}
          {order}
          sort={(wanted) => (order = wanted)}
          {open}
          {tiles}
          picturesOf={(entry) => thumbnails(entry, thumbnailOf)}
          receive={role === 'view' ? undefined : (entry, data) => receive(entry.path, data)}
        >
          {#snippet empty()}<p>{t('folder_empty')}</p>{/snippet}
        </EntryGrid>
      {/if}
    {/if}
  </main>
</div>
{#if preview?.type === 'file'}
  {#await import('../panels/Preview.svelte').catch((error) => (router.closePreview(), toasts.failed(error))) then loaded}
    {#if loaded}<loaded.default entry={preview} among={entries} {addressOf} {thumbnailOf} detect={detector(token)} close={router.closePreview} stepped={open} />{/if}
  {/await}
{/if}
<Tray />
<Toasts />

<style>
  .shell {
    display: flex;
    flex-direction: column;
    height: 100dvh;
    max-width: 60rem;
    margin: 0 auto;
    padding: 0 var(--gap-4) var(--gap-4);
  }
  header {
    display: flex;
    align-items: center;
    gap: var(--gap-2);
    min-height: 4rem;
    font: 600 1.25rem var(--font-display);
  }
  main {
    display: flex;
    flex-direction: column;
    flex: 1;
    gap: var(--gap-3);
    min-height: 0;
  }
  .bar {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    justify-content: space-between;
    gap: var(--gap-2);
  }
  h1 {
    flex: 1 1 7rem;
    font-size: var(--text-title);
    overflow-wrap: anywhere;
  }
  .file {
    display: flex;
    align-items: center;
    gap: var(--gap-2);
  }
  .file p {
    flex: 1;
    color: var(--ink-soft);
  }
  .picture {
    position: relative;
    display: grid;
    flex: 1;
    place-items: center;
    min-height: 10rem;
    color: var(--ink-soft);
    background: var(--surface-sunken);
    border-radius: var(--radius-large);
  }
  .picture :global(img) {
    position: absolute;
    width: 100%;
    height: 100%;
    padding: var(--gap-3);
    object-fit: scale-down;
  }
  .card {
    display: grid;
    gap: var(--gap-4);
    width: min(100%, 26rem);
    margin: var(--gap-6) auto;
    padding: var(--gap-5);
    background: var(--surface);
    border: 1px solid var(--line);
    border-radius: var(--radius-large);
    box-shadow: var(--shadow);
  }
  a {
    display: flex;
    align-items: center;
    justify-content: center;
    gap: var(--gap-2);
    min-height: var(--target);
    padding: 0 var(--gap-4);
    font-weight: 550;
    color: var(--ink);
    text-decoration: none;
    background: var(--surface);
    border: 1px solid var(--line);
    border-radius: var(--radius);
  }
  a.main {
    color: var(--on-clay);
    background: var(--clay);
    border-color: transparent;
  }
</style>
