<!-- Shows CSV as a table. -->
<script lang="ts">
  import { t } from '../words/words'
  import { rowsOf } from './rows'

  const { text, isCut }: { text: string; isCut: boolean } = $props()
  const { rows, isPart } = $derived(rowsOf(text, isCut))
  const isNumber = (cell = '') => /^\s*[-+−]?\d[\d.,' ]*%?$/.test(cell)
  /** Columns of numbers are aligned at their ends. */
  const numeric = $derived(rows[0]?.map((_, column) => rows.length > 1 && rows.slice(1).every((row) => !row[column] || isNumber(row[column]))) ?? [])
</script>

<table>
  <thead>
    <tr><td class="number"></td>{#each rows[0] ?? [] as cell, column (column)}<svelte:element this={cell ? 'th' : 'td'} class={{ end: numeric[column] }}>{cell}</svelte:element>{/each}</tr>
  </thead>
  <tbody>
    {#each rows.slice(1) as row, index (index)}
      <tr><td class="number">{index + 1}</td>{#each row as cell, column (column)}<td class={{ end: numeric[column] }}><div>{cell}</div></td>{/each}</tr>
    {/each}
  </tbody>
</table>
{#if isPart}<p>{t('preview_long')}</p>{/if}

<style>
  table {
    min-width: 100%;
    font-variant-numeric: tabular-nums;
    border-spacing: 0;
  }
  tr > :global(*) {
    padding: var(--gap-1) var(--gap-3);
    text-align: start;
    vertical-align: top;
    border: solid var(--line);
    border-width: 0 1px 1px 0;
  }
  thead {
    position: sticky;
    top: 0;
    white-space: nowrap;
    background: var(--surface-sunken);
  }
  div {
    display: inline-block;
    width: max-content;
    max-width: min(28rem, 70vw);
    white-space: pre-wrap;
    overflow-wrap: anywhere;
  }
  tr > .end,
  tr > .number {
    text-align: end;
  }
  .number {
    width: 1%;
    color: var(--ink-soft);
    background: var(--surface-sunken);
  }
  p {
    padding: var(--gap-4);
    color: var(--ink-soft);
  }
</style>
