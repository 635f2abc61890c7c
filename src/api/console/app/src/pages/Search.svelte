<!-- The results of a search by name, contents, kind and date, in the user's drive and in all that others share. -->
<script lang="ts">
  import { searchContents } from '../api/contents'
  import type { Conditions, SearchKind } from '../api/files'
  import { pathOf } from '../api/members'
  import { router, searchAddress, type Sought } from '../app/route.svelte'
  import { Found, searched, searchedIn, type Findings } from '../folder/found.svelte'
  import Results from '../folder/Results.svelte'
  import { shared } from '../folder/shared.svelte'
  import Choice from '../ui/Choice.svelte'
  import { harmless, t } from '../words/words'

  const { sought }: { sought: Sought } = $props()
  const RESULTS_MAX = 500
  const kinds: SearchKind[] = ['folder', 'document', 'pdf', 'image', 'video', 'audio']
  const now = new Date()
  const daysAgo = (days: number) => new Date(now.getFullYear(), now.getMonth(), now.getDate() - days).toISOString()
  const yearsAgo = (years: number) => new Date(now.getFullYear() - years, 0).toISOString()
  const times = [
    ['today', { modified_from: daysAgo(0) }],
    ['week', { modified_from: daysAgo(7) }],
    ['month', { modified_from: daysAgo(30) }],
    ['year', { modified_from: yearsAgo(0) }],
    ['last_year', { modified_from: yearsAgo(1), modified_before: yearsAgo(0) }],
    ['older', { modified_before: yearsAgo(1) }],
  ] as const
  const found = $derived.by(() => {
    const asked = sought
    return new Found((signal) => find(asked, signal))
  })
  const contents = $derived.by(() => {
    const asked = sought
    if (!asked.query) return undefined
    return { found: new Found((signal, show) => findContents(asked, signal, show)), words: asked.query }
  })
  const narrow = (change: Partial<Sought>) => router.go(searchAddress({ ...sought, ...change }), { replace: true })
  const isEmpty = ({ query, kind, time }: Sought) => !query && !kind && !time

  function conditionsOf(asked: Sought): Conditions {
    return { query: asked.query, kinds: kinds.filter((kind) => kind === asked.kind), ...times.find(([name]) => name === asked.time)?.[1] }
  }

  /** The lines of PDFs and office files may take seconds, so the hits are shown first. */
  async function findContents(asked: Sought, signal: AbortSignal, show: (early: Findings) => void): Promise<Findings> {
    const ask = (waitsForLines: boolean) => searchContents(asked.isWithin ? asked.folder : undefined, conditionsOf(asked), waitsForLines, signal)
    const early = await ask(false)
    if (early.entries.every(({ id }) => id in early.lines)) return early
    show(early)
    return ask(true)
  }

  async function find(asked: Sought, signal: AbortSignal): Promise<Findings> {
    if (isEmpty(asked)) return { entries: [] }
    const conditions = conditionsOf(asked)
    if (asked.isWithin) return searched(asked.folder, conditions, RESULTS_MAX, signal)
    const problem = await shared.load().catch((error: unknown) => error)
    const all = await searchedIn(['', ...(shared.folders ?? []).map(pathOf)], conditions, RESULTS_MAX, signal)
    return { ...all, error: all.error ?? problem }
  }
</script>

<Results
  title={sought.query ? t('search_results', { query: sought.query }) : t('search')}
  {found}
  {contents}
  none={{ icon: 'search', text: isEmpty(sought) ? t('search_hint') : sought.query ? t('search_none', { query: sought.query }) : t('search_nothing') }}
>
  <div class="filters">
    <Choice label={t('search_kind')} options={[['', t('search_any')], ...kinds.map((kind) => [kind, t(`search_${kind}`)] as const)]} bind:value={() => sought.kind, (kind) => narrow({ kind })} />
    <Choice label={t('column_modified')} options={[['', t('search_any')], ...times.map(([time]) => [time, t(`search_${time}`)] as const)]} bind:value={() => sought.time, (time) => narrow({ time })} />
    {#if sought.folder}
      <Choice
        label={t('search_place')}
        options={[[0, t('search_everywhere')], [1, harmless(shared.title(sought.folder))]]}
        bind:value={() => Number(sought.isWithin), (within) => narrow({ isWithin: within === 1 })}
      />
    {/if}
  </div>
</Results>

<style>
  .filters {
    display: grid;
    grid-auto-columns: minmax(0, 11rem);
    grid-auto-flow: column;
    gap: var(--gap-2);
  }
  .filters :global(select) {
    min-width: 0;
    text-overflow: ellipsis;
  }
  @media (max-width: 40rem) {
    .filters {
      grid-auto-columns: minmax(0, auto);
    }
  }
</style>
