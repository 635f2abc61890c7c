<!-- A folder of a bucket, with uploads, deletion, and what was deleted. -->
<script lang="ts">
  import { untrack } from 'svelte'
  import * as api from '../api/buckets'
  import { ApiError } from '../api/http'
  import type { Entry } from '../api/types'
  import { bucketAddress, connectAddress, router, settingsAddress } from '../app/route.svelte'
  import { toasts } from '../app/toasts.svelte'
  import { attempt } from '../folder/actions'
  import EntryGrid from '../folder/EntryGrid.svelte'
  import type { Item } from '../folder/EntryMenu.svelte'
  import FolderBar from '../folder/FolderBar.svelte'
  import { COUNTED_MAX, Objects, Removal, bringBack, counted, parentOf } from '../folder/objects.svelte'
  import { Selection } from '../folder/selection.svelte'
  import { marksOf } from '../panels/marks'
  import NameDialog from '../panels/NameDialog.svelte'
  import ObjectPanel from '../panels/ObjectPanel.svelte'
  import Button from '../ui/Button.svelte'
  import Dialog from '../ui/Dialog.svelte'
  import Icon from '../ui/Icon.svelte'
  import IconButton from '../ui/IconButton.svelte'
  import Jar from '../ui/Jar.svelte'
  import { intoBucket } from '../upload/door'
  import { foundInPicker } from '../upload/dropped'
  import DropZone from '../upload/DropZone.svelte'
  import { receive } from '../upload/receive'
  import { tray } from '../upload/tray.svelte'
  import { inWords } from '../words/errors'
  import { bytes, t, type Word } from '../words/words'

  const { user, bucketsOnly, name, folder: opened, query }: { user: string; bucketsOnly: boolean; name: string; folder: string; query: string } = $props()
  /** Pause after typing, before the server is asked. */
  const TYPING_MS = 250
  const objects = new Objects()
  const selection = new Selection()

  const ALL: api.Rights = { list: true, list_versions: true, upload: true, delete: true, delete_versions: true }

  /** `null` if it is none of the user's own; `undefined` until that is known. */
  let bucket = $state.raw<api.Bucket | null>()
  let ofGuest = $state.raw<Partial<api.Rights>>({})
  let begins = $state('')
  let deleted = $state(false)
  let naming = $state(false)
  let shown = $state.raw<api.ObjectVersion | null>(null)
  let removal = $state.raw<Removal | null>(null)
  /** What is about to be deleted for ever, and how many objects that is once they are counted. */
  let unwanted = $state.raw<{ entries: Entry[]; count: number | null } | null>(null)
  let fileInput = $state<HTMLInputElement>()
  let folderInput = $state<HTMLInputElement>()

  const isGuest = $derived(bucket === null)
  /** The owner searches the whole bucket. Others may have a right to the open folder only. */
  const folder = $derived(query && !isGuest ? '' : opened)
  const may = $derived(isGuest ? ofGuest : ALL)
  const keepsVersions = $derived(bucket?.versioning === 'enabled')
  const isForUploadsOnly = $derived(isGuest && may.upload && !may.list && !deleted)
  const door = $derived(intoBucket(user, name, keepsVersions))
  const entries = $derived(objects.entries ?? [])
  const chosen = $derived(selection.entries(entries))
  const title = $derived(folder.split('/').at(-2) ?? name)
  /** Uploads add the slash between a folder and a name. */
  const target = $derived(`/${folder}`.slice(0, -1))
  const steps = $derived([
    { title: t('nav_buckets'), address: '/buckets' },
    { title: name, address: bucketAddress(name) },
    ...[...folder.matchAll(/\//g)].map(({ index }) => ({
      title: folder.slice(0, index).split('/').at(-1) || '/',
      address: bucketAddress(name, folder.slice(0, index + 1)),
    })),
  ])

  async function loadBucket(asked: string) {
    const found = bucketsOnly ? null : (await api.buckets()).find((one) => one.name === asked)
    if (asked === name) bucket = found ?? null
  }
  /** If the server does not answer, the list says so. */
  const refresh = () => Promise.allSettled([objects.refresh(), loadBucket(name)])

  $effect(() => void attempt(() => loadBucket(name)))
  $effect(() => {
    if (!isGuest) return
    const asked = folder
    const take = (rights: Partial<api.Rights>) => asked === folder && (ofGuest = rights)
    void api.rights(name, asked).then(take, () => take({}))
  })
  $effect(() => {
    void [name, folder, query]
    untrack(() => {
      begins = ''
      selection.clear()
      selection.active = 0
    })
  })
  $effect(() => {
    const place = { bucket: name, folder, begins, query, deleted }
    const timer = setTimeout(() => objects.open(place), begins ? TYPING_MS : 0)
    return () => clearTimeout(timer)
  })
  $effect(() => () => objects.close())
  $effect(() => {
    const visited = door
    untrack(() => tray.recallAt(visited))
  })
  let wasActive = false
  $effect(() => {
    const isActive = tray.active > 0
    if (wasActive && !isActive) untrack(() => void refresh())
    wasActive = isActive
  })

  const isDeleted = (entry: Entry) => objects.of(entry)?.deleted ?? false

  const items = $derived.by(() => {
    const [first] = chosen
    const one = chosen.length === 1 && first?.type === 'file' ? first : undefined
    const gone = chosen.filter(isDeleted)
    const isOfFiles = chosen.every((entry) => entry.type === 'file')
    const all: (Item | false | undefined)[] = [
      one && { word: 'object_details', icon: 'eye', run: () => open(one) },
      isOfFiles && gone.length === 0 && { word: 'download', icon: 'download', run: () => download(chosen) },
      !isGuest && gone.length === chosen.length && { word: 'trash_restore', icon: 'history', run: () => void restore(gone) },
      may.delete && gone.length === 0 && { word: 'delete', icon: 'trash', run: () => void remove(chosen), danger: true },
    ]
    return all.filter((item) => !!item)
  })

  function open(entry: Entry) {
    if (entry.type === 'folder') router.go(bucketAddress(name, entry.path))
    else shown = objects.of(entry) ?? null
  }

  function download(entries: Entry[]) {
    for (const { path: key, name: file } of entries) {
      const link = document.createElement('a')
      link.href = api.objectAddress(name, { key })
      link.download = file
      link.click()
    }
  }

  async function restore(gone: Entry[]) {
    await attempt(async () => {
      for (const { path: key } of gone) await api.restore(name, { key })
      toasts.say(t('objects_restored', { count: gone.length }))
    })
    await changed()
  }

  /** Asks first if nothing could be brought back. */
  async function remove(entries: Entry[]) {
    // Versioning may have been suspended since the page was loaded.
    if (keepsVersions && !(await attempt(() => loadBucket(name).then(() => true)))) return
    if (keepsVersions) return removeNow(entries)
    unwanted = { entries, count: null }
    const count = await attempt(() => counted(name, entries))
    if (unwanted?.entries === entries) unwanted = count === undefined ? null : { entries, count }
  }

  async function removeNow(entries: Entry[]) {
    unwanted = null
    const running = new Removal(name)
    removal = running
    await attempt(() => running.run(entries))
    removal = null
    if (running.problem) toasts.failed(running.problem)
    const undo = { text: t('undo'), run: () => void attempt(() => bringBack(running)).then(changed) }
    const canUndo = may.delete_versions && running.marks.length > 0 && running.marks.length <= COUNTED_MAX
    if (running.count > 0) toasts.say(t('objects_deleted', { count: running.count }), canUndo ? undo : undefined)
    await changed()
  }

  async function changed() {
    selection.clear()
    await refresh()
  }

  function key(event: KeyboardEvent, entries: Entry[]) {
    const control = event.ctrlKey || event.metaKey
    if (event.key === 'Delete' && may.delete && entries.length > 0 && !entries.some(isDeleted)) void remove(entries)
    else if (event.key === 'Backspace') router.go(steps.at(-2)?.address ?? '/buckets')
    else if (event.key === 'u' && may.upload && !control) fileInput?.click()
    else return
    event.preventDefault()
  }

  async function picked(event: Event & { currentTarget: HTMLInputElement }) {
    const input = event.currentTarget
    const found = foundInPicker(input.files ?? [])
    input.value = ''
    await attempt(() => tray.add(target, found, door))
  }

  /** S3 has no folders of its own, so nothing is stored yet. */
  function enter(typed: string) {
    const path = typed.split('/').filter(Boolean).join('/')
    if (!path) return
    router.go(bucketAddress(name, `${folder}${path}/`))
    toasts.say(t('objects_new_folder'))
  }

  function problemOf(error: unknown): string {
    const isRefused = error instanceof ApiError && [403, 404].includes(error.status)
    return isRefused ? t(bucketsOnly ? 'bucket_not_permitted' : bucket ? 'bucket_denied' : 'bucket_foreign') : inWords(error)
  }
</script>

{#snippet word(name: Word)}<span class="word">{t(name)}</span>{/snippet}

<h1 class="only-read-aloud">{title}</h1>
<FolderBar chosen={chosen.length} {items} {steps}>
  <input type="search" aria-label={t('objects_begin')} placeholder={t('objects_begin_short')} bind:value={begins} />
  <span class="icons">
    <IconButton icon="retry" label={t('objects_refresh')} onclick={refresh} />
    {#if may.upload}<IconButton icon="plus" label={t('new_folder')} onclick={() => (naming = true)} />{/if}
  </span>
  {#if keepsVersions || bucket?.versioning === 'suspended' || (isGuest && may.list_versions)}
    <Button aria-pressed={deleted} onclick={() => (deleted = !deleted)}><Icon name="history" size={18} />{@render word(deleted ? 'objects_hide_deleted' : 'objects_show_deleted')}</Button>
  {/if}
  {#if !isGuest}
    <Button onclick={() => router.go(connectAddress(name))}><Icon name="plug" size={18} />{@render word('nav_connect')}</Button>
    <Button onclick={() => router.go(settingsAddress(name))}><Icon name="sliders" size={18} />{@render word('bucket_settings')}</Button>
  {/if}
  {#if may.upload}
    <Button onclick={() => folderInput?.click()}><Icon name="folder" size={18} />{@render word('upload_folder')}</Button>
    <Button weight="main" onclick={() => fileInput?.click()}><Icon name="upload" size={18} />{t('upload_files')}</Button>
  {/if}
</FolderBar>
<input type="file" multiple hidden bind:this={fileInput} onchange={picked} data-role="files" />
<input type="file" webkitdirectory hidden bind:this={folderInput} onchange={picked} data-role="folder" />

{#if query}
  <p class="sought">{t('search_results', { query })} <a href={bucketAddress(name, opened)} onclick={router.follow}>{t('objects_search_end')}</a></p>
{/if}
{#if objects.error && !isForUploadsOnly}
  <p class="problem" role="alert">{problemOf(objects.error)} <Button onclick={() => objects.refresh()}>{t('try_again')}</Button></p>
{/if}
<EntryGrid
  {entries}
  {selection}
  {items}
  {open}
  {key}
  order={objects.isWhole ? objects.order : undefined}
  sort={objects.isWhole ? (order) => objects.sort(order) : undefined}
  more={query ? undefined : objects.more}
  isLoading={objects.entries === null && !objects.error}
  placeOf={(entry) => [query && parentOf(entry.path), isDeleted(entry) && t('object_deleted')].filter(Boolean).join(' · ')}
  receive={may.upload ? (entry, data) => receive(`/${entry.path}`.slice(0, -1), data, door) : undefined}
>
  {#snippet empty()}
    {#if objects.entries === null}
      {#if isForUploadsOnly}<Jar size={64} /><p>{t('bucket_uploads_only')}</p>{/if}
    {:else if query}
      <p>{t(objects.hasMore ? 'objects_search_none_yet' : 'search_none', { query })}</p>
    {:else if begins}
      <p>{t('objects_none_begin', { text: begins })}</p>
    {:else}
      <Jar size={64} />
      <p><strong>{t('folder_empty')}</strong></p>
      {#if may.upload}<p>{t('folder_empty_hint')}</p>{/if}
    {/if}
  {/snippet}
</EntryGrid>
<p class="foot" aria-live="polite">
  {#if removal}
    {t('objects_deleting', { count: removal.count })}
    <Button onclick={() => removal?.stop()}>{t('stop')}</Button>
  {:else if objects.entries}
    {#if query && objects.hasMore}
      {t('objects_search_partial', { count: entries.length })}
      <Button aria-disabled={objects.loading} onclick={objects.more}>{t(objects.loading ? 'loading' : 'objects_search_more')}</Button>
    {:else}
      {t(objects.hasMore ? 'entries_first' : 'entries', { count: entries.length })}
    {/if}
    {#if isGuest && !bucketsOnly}
      <span class="whole"><em>{t('bucket_of_other')}</em></span>
    {:else if bucket}
      <span class="whole">{t('bucket_whole', { size: bytes(bucket.bytes) })}{#each marksOf(bucket) as mark (mark)}{' '}<em>{mark}</em>{/each}</span>
    {/if}
  {:else if !objects.error}
    {t('loading')}
  {/if}
</p>

{#if may.upload}<DropZone folder={target} name={title} {door} />{/if}

{#if naming}<NameDialog title={t('new_folder')} label={t('new_folder_name')} submit={enter} close={() => (naming = false)} />{/if}
{#if shown}
  <ObjectPanel bucket={name} object={shown} among={entries} {may} {isGuest} close={() => (shown = null)} {changed} remove={(entry) => ((shown = null), void remove([entry]))} />
{/if}
{#if unwanted}
  {const { entries, count } = $derived(unwanted)}
  <Dialog title={t('objects_delete')} close={() => (unwanted = null)}>
    <p>
      {count === null ? t('objects_counting') : t(count > COUNTED_MAX ? 'objects_sure_many' : 'objects_sure', { count: Math.min(count, COUNTED_MAX) })}
    </p>
    <div class="sure">
      <Button onclick={() => (unwanted = null)}>{t('cancel')}</Button>
      <Button weight="main" danger disabled={count === null} onclick={() => removeNow(entries)}>{t('purge')}</Button>
    </div>
  </Dialog>
{/if}

<style>
  input[type='search'] {
    width: 10rem;
    min-height: var(--target);
    padding: 0 var(--gap-3);
    background: var(--surface);
    border: 1px solid var(--line-strong);
    border-radius: var(--radius);
  }
  input::placeholder {
    color: var(--ink-soft);
    opacity: 1;
  }
  @media (max-width: 40rem) {
    input[type='search'] {
      flex: 1 1 65%;
    }
  }
  .icons {
    display: flex;
    margin-inline: calc(-1 * var(--gap-2));
  }
  .foot {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: 0 var(--gap-3);
    padding: var(--gap-2) var(--gap-1) 0;
    color: var(--ink-soft);
    font-size: var(--text-small);
  }
  .sought {
    display: flex;
    flex-wrap: wrap;
    gap: 0 var(--gap-3);
    padding: var(--gap-2) var(--gap-1);
    overflow-wrap: anywhere;
  }
  .whole {
    margin-inline-start: auto;
  }
  em {
    padding: 0 var(--gap-2);
    font-style: normal;
    color: var(--clay-strong);
    background: var(--clay-tint);
    border-radius: var(--radius);
  }
  .problem {
    padding: var(--gap-3) var(--gap-4);
    color: var(--danger);
    background: var(--danger-tint);
    border-radius: var(--radius);
    margin-bottom: var(--gap-3);
  }
  .sure {
    display: flex;
    justify-content: flex-end;
    gap: var(--gap-2);
  }
</style>
