<!-- A page of entries from different folders, with all actions on them. -->
<script lang="ts">
  import { untrack, type Snippet } from 'svelte'
  import type { Entry } from '../api/types'
  import Icon from '../ui/Icon.svelte'
  import type { IconName } from '../ui/icons'
  import Notice from '../ui/Notice.svelte'
  import Page from '../ui/Page.svelte'
  import { inWords } from '../words/errors'
  import { harmless, t } from '../words/words'
  import { authorOf, menuOf, moverTo, open, pressed } from './actions'
  import ContextLine from './ContextLine.svelte'
  import EntryGrid from './EntryGrid.svelte'
  import EntryMenu from './EntryMenu.svelte'
  import type { Found } from './found.svelte'
  import { sorted, type Order } from './order'
  import { picturesOf } from './pictures'
  import { Selection } from './selection.svelte'
  import { shared } from './shared.svelte'
  import { view } from './view.svelte'
  import ViewSwitch from './ViewSwitch.svelte'

  interface Props {
    title: string
    found: Found
    /** Files that have the words in them. They take longer, and join the others when they come. */
    contents?: { found: Found; words: string }
    /** What the page shows if nothing was found. */
    none: { icon: IconName; text: string }
    order?: Order
    keeps?: (entry: Entry) => boolean
    children?: Snippet
  }
  const { title, found, contents, none, order: firstOrder = { by: 'name', down: false }, keeps = () => true, children }: Props = $props()
  const selection = new Selection()
  let order = $state.raw(untrack(() => firstOrder))
  const named = $derived(new Set(found.entries.map(({ id }) => id)))
  const others = $derived(contents?.found.entries.filter(({ id }) => !named.has(id)) ?? [])
  const entries = $derived(sorted([...found.entries, ...others].filter(keeps), order))
  const lines = $derived(contents?.found.lines ?? {})
  const loading = $derived(found.loading || contents?.found.loading)
  const error = $derived(found.error ?? contents?.found.error)
  const chosen = $derived(selection.entries(entries))
  const items = $derived(menuOf(chosen, entries))

  $effect(() => {
    const asked = found
    return untrack(() => asked.follow())
  })

  $effect(() => {
    const asked = contents?.found
    return untrack(() => asked?.follow())
  })
</script>

{#snippet context(entry: Entry)}
  {const line = $derived(lines[entry.id])}
  {#if line}<ContextLine {line} words={contents?.words ?? ''} />{/if}
{/snippet}

<Page {title}>
  {#snippet actions()}
    {#if chosen.length > 0}<EntryMenu {items} />{:else}<ViewSwitch />{/if}
  {/snippet}
  {@render children?.()}
  {#if error}<Notice>{inWords(error)}</Notice>{/if}
  <EntryGrid
    {entries}
    {selection}
    {order}
    sort={(wanted) => (order = wanted)}
    open={(entry) => open(entry, entries)}
    key={pressed}
    {items}
    placeOf={(entry) => shared.place(entry.path)}
    tiles={view.tiles}
    {picturesOf}
    below={Object.keys(lines).length > 0 ? context : undefined}
    marksShared
    {authorOf}
    moverTo={(entry, some) => moverTo(some, entry.path)}
  >
    {#snippet empty()}
      {#if !loading && !error}<Icon name={none.icon} size={40} />{/if}
      <p role="status">{loading ? t('loading') : error ? '' : none.text}</p>
    {/snippet}
  </EntryGrid>
  {#if found.more || contents?.found.more}<p class="note" role="status">{t('search_more', { count: entries.length })}</p>{/if}
  {#if contents?.found.partlySearched.length}<p class="note" role="status">{t('search_partly', { names: contents.found.partlySearched.map(harmless).join(', ') })}</p>{/if}
  {#if contents?.found.isIndexing}<p class="note" role="status">{t('search_indexing')}</p>{/if}
</Page>

<style>
  .note {
    font-size: var(--text-small);
    color: var(--ink-soft);
  }
</style>
