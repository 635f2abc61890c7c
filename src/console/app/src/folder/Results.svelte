<!-- A page of entries from different folders, with all actions on them. -->
<script lang="ts">
  import { untrack, type Snippet } from 'svelte'
  import type { Entry } from '../api/types'
  import Icon from '../ui/Icon.svelte'
  import type { IconName } from '../ui/icons'
  import Notice from '../ui/Notice.svelte'
  import Page from '../ui/Page.svelte'
  import { inWords } from '../words/errors'
  import { t } from '../words/words'
  import { menuOf, open, pressed } from './actions'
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
    /** What the page shows if nothing was found. */
    none: { icon: IconName; text: string }
    order?: Order
    keeps?: (entry: Entry) => boolean
    children?: Snippet
  }
  const { title, found, none, order: firstOrder = { by: 'name', down: false }, keeps = () => true, children }: Props = $props()
  const selection = new Selection()
  let order = $state.raw(untrack(() => firstOrder))
  const entries = $derived(sorted(found.entries.filter(keeps), order))
  const chosen = $derived(selection.entries(entries))
  const items = $derived(menuOf(chosen, entries))

  $effect(() => {
    const asked = found
    return untrack(() => asked.follow())
  })
</script>

<Page {title}>
  {#snippet actions()}
    {#if chosen.length > 0}<EntryMenu {items} />{:else}<ViewSwitch />{/if}
  {/snippet}
  {@render children?.()}
  {#if found.error}<Notice>{inWords(found.error)}</Notice>{/if}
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
    marksShared
  >
    {#snippet empty()}
      {#if !found.loading && !found.error}<Icon name={none.icon} size={40} />{/if}
      <p role="status">{found.loading ? t('loading') : found.error ? '' : none.text}</p>
    {/snippet}
  </EntryGrid>
  {#if found.more}<p role="status">{t('search_more', { count: entries.length })}</p>{/if}
</Page>
