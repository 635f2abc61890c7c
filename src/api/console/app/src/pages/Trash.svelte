<!-- Deleted entries, which can be restored. -->
<script lang="ts">
  import * as files from '../api/files'
  import { pathOf } from '../api/members'
  import { placeOf } from '../api/place'
  import type { Entry, TrashItem } from '../api/types'
  import { trashAddress } from '../app/route.svelte'
  import { session } from '../app/session.svelte'
  import { toasts } from '../app/toasts.svelte'
  import { attempt } from '../folder/actions'
  import EntryGrid from '../folder/EntryGrid.svelte'
  import EntryMenu, { type Item } from '../folder/EntryMenu.svelte'
  import { inOrder, sizeOf, type Order } from '../folder/order'
  import { child } from '../folder/path'
  import { Selection } from '../folder/selection.svelte'
  import { shared } from '../folder/shared.svelte'
  import FolderPicker from '../panels/FolderPicker.svelte'
  import Button from '../ui/Button.svelte'
  import ConfirmPurge from '../ui/ConfirmPurge.svelte'
  import Icon from '../ui/Icon.svelte'
  import Page from '../ui/Page.svelte'
  import Tabs from '../ui/Tabs.svelte'
  import { bytes, harmless, shortDate, t } from '../words/words'

  /** The prefix of a team space, or empty. */
  const { home }: { home: string } = $props()
  const PAGES_MAX = 20
  const DAY_MS = 86_400_000
  const selection = new Selection()
  let items = $state.raw<TrashItem[]>([])
  let hasMore = $state(false)
  let loading = $state(true)
  let order = $state.raw<Order>({ by: 'modified', down: true })
  let sure = $state.raw<Entry[] | 'all' | null>(null)
  /** The entries for which a folder is being picked. */
  let placing = $state.raw<Entry[] | null>(null)
  const homes = $derived(['', ...shared.targets.filter(({ space }) => space).map(pathOf)])

  /** In the list, an entry has the id of its item, and the time of its deletion. */
  const listed = ({ trashed: id, entry, deleted }: TrashItem): Entry => (entry.type === 'file' ? { ...entry, id, client_modified: deleted } : { ...entry, id, created: deleted })
  const byId = $derived(new Map(items.map((item) => [item.trashed, item])))
  const entries = $derived(items.map(listed).sort(inOrder(order)))
  const chosen = $derived(selection.entries(entries))
  const total = (some: Entry[]) => bytes(some.reduce((sum, entry) => sum + (sizeOf(entry) ?? 0), 0))
  const allActions: Item[] = [
    { word: 'trash_restore', icon: 'retry', run: () => void restore(chosen) },
    { word: 'trash_restore_to', icon: 'move', run: () => (placing = chosen) },
    { word: 'purge', icon: 'trash', run: () => (sure = chosen), danger: true },
  ]
  const mayPurge = $derived(shared.isManaged(home))
  const menu = $derived(allActions.filter(({ danger }) => mayPurge || !danger))
  const numberOf = ({ id }: Entry) => Number(placeOf(id).inner)

  async function load() {
    const found: TrashItem[] = []
    let page: { cursor?: string | null; has_more: boolean } = { has_more: true }
    for (let pages = 0; pages < PAGES_MAX && page.has_more; pages++) {
      const answer = await files.listTrash(home, page.cursor)
      found.push(...answer.items)
      page = answer
    }
    items = found
    hasMore = page.has_more
  }
  void attempt(load).then(() => (loading = false))

  /** The list also shows what was done before a failure. */
  function change(action: () => Promise<unknown>) {
    selection.clear()
    sure = null
    return attempt(() => action().finally(load))
  }

  /** Without a `folder`, each entry returns to its former place. */
  const restore = (some: Entry[], folder?: string) =>
    change(async () => {
      let path = ''
      // The last deleted first: a folder must be back before the files that were deleted from it earlier.
      for (const { id, name } of some.toSorted((a, b) => numberOf(b) - numberOf(a))) {
        path = (await files.undelete(id, folder === undefined ? undefined : child(folder, name))).path
      }
      toasts.say(some.length === 1 ? t('trash_restored', { path: shared.location(path) }) : t('held_undone', { count: some.length }))
    })

  const purge = (what: Entry[] | 'all') =>
    change(async () => {
      if (what === 'all') await files.emptyTrash(home)
      else for (const { id } of what) await files.purge(id)
    })

  function deleterOf({ id }: Entry): string {
    const name = byId.get(id)?.deleted_by ?? t('author_deleted')
    return home || name !== session.user ? name : ''
  }

  function timeOf({ id }: Entry): string {
    const item = byId.get(id)
    if (!item?.expires) return item ? shortDate(item.deleted) : ''
    const count = Math.round((Date.parse(item.expires) - Date.now()) / DAY_MS)
    return `${shortDate(item.deleted)} · ${count > 0 ? t('trash_days_left', { count }) : t('trash_last_day')}`
  }
</script>

<Page title={home ? t('space_trash', { name: shared.title(home) }) : t('nav_trash')}>
  {#snippet actions()}
    <div class="buttons">
      {#if chosen.length > 0}
        <EntryMenu items={menu} />
      {:else if entries.length > 0}
        <Button onclick={() => selection.all(entries)}>{t('select_all')}</Button>
        {#if mayPurge}<Button danger onclick={() => (sure = 'all')}>{t('trash_purge_all')}</Button>{/if}
      {/if}
    </div>
  {/snippet}
  {#if homes.length > 1}
    <Tabs label={t('search_place')} tabs={homes.map((one) => ({ text: harmless(shared.title(one)), address: trashAddress(one), isOpen: one === home }))} />
  {/if}
  <EntryGrid
    {entries}
    {selection}
    {order}
    sort={(wanted) => (order = wanted)}
    open={(entry) => selection.only(entries, entries.indexOf(entry))}
    key={(event, some) => mayPurge && event.key === 'Delete' && some.length > 0 && (sure = some)}
    items={menu}
    placeOf={(entry) => shared.place(entry.path)}
    times={{ heading: 'trash_deleted', of: timeOf }}
    authorOf={deleterOf}
    isLoading={loading}
  >
    {#snippet empty()}<Icon name="trash" size={40} /><p>{t('trash_empty')}</p>{/snippet}
  </EntryGrid>
  <p class="foot" aria-live="polite">
    {#if chosen.length > 0}{t('selected', { count: chosen.length })} · {total(chosen)}{:else if entries.length > 0}{t(hasMore ? 'trash_some' : 'entries', { count: entries.length })} · {total(entries)}{/if}
  </p>
</Page>

{#if placing}
  {const some = $derived(placing)}
  {const title = $derived(t('trash_restore_title', { count: some.length, name: some[0]?.name ?? '' }))}
  <FolderPicker {title} action={t('trash_restore_here')} start={home} pick={(folder) => void restore(some, folder)} close={() => (placing = null)} />
{/if}
{#if sure}
  {const what = $derived(sure)}
  {const title = $derived(what === 'all' ? t('trash_purge_all') : what.length === 1 && what[0] ? what[0].name : t('entries', { count: what.length }))}
  <ConfirmPurge {title} close={() => (sure = null)} purge={() => void purge(what)} />
{/if}

<style>
  .buttons {
    display: flex;
    gap: var(--gap-2);
  }
  .foot {
    min-height: 1lh;
    padding: 0 var(--gap-1);
    font-size: var(--text-small);
    color: var(--ink-soft);
  }
</style>
