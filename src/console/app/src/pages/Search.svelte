<!-- The results of a search by name. -->
<script lang="ts">
  import * as files from '../api/files'
  import type { Entry } from '../api/types'
  import { dialogs } from '../app/dialogs.svelte'
  import { listen } from '../app/live'
  import { driveAddress, router } from '../app/route.svelte'
  import { menuOf } from '../folder/actions'
  import EntryGrid from '../folder/EntryGrid.svelte'
  import EntryMenu from '../folder/EntryMenu.svelte'
  import { Found } from '../folder/found.svelte'
  import { parentOf } from '../folder/path'
  import { Selection } from '../folder/selection.svelte'
  import Page from '../ui/Page.svelte'
  import { inWords } from '../words/errors'
  import { t } from '../words/words'

  const { query }: { query: string } = $props()
  const selection = new Selection()
  const found = $derived(new Found(query))
  const entries = $derived(found.entries)
  const chosen = $derived(selection.entries(entries))

  $effect(() => {
    const asked = found
    void asked.refresh()
    const stop = listen(() => files.latestCursor(''), () => void asked.refresh())
    return () => {
      stop()
      asked.close()
    }
  })

  function open(entry: Entry) {
    if (entry.type === 'folder') router.go(driveAddress(entry.path))
    else dialogs.open = { is: 'preview', entry, among: entries }
  }
</script>

<Page title={t('search_results', { query })}>
  {#snippet actions()}
    {#if chosen.length > 0}<EntryMenu items={menuOf(chosen, entries)} />{/if}
  {/snippet}
  <EntryGrid {entries} {selection} {open} items={menuOf(chosen, entries)} placeOf={(entry) => parentOf(entry.path) || t('files_home')}>
    {#snippet empty()}
      <p role="status">{found.error ? inWords(found.error) : found.loading ? t('loading') : t('search_none', { query })}</p>
    {/snippet}
  </EntryGrid>
  {#if found.more}<p role="status">{t('search_more', { count: entries.length })}</p>{/if}
</Page>
