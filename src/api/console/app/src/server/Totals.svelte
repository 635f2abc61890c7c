<!-- All machines and disks in four figures. -->
<script lang="ts">
  import { bytes, t } from '../words/words'
  import type { Machine } from './health'

  const { machines }: { machines: Machine[] } = $props()

  const disks = $derived(machines.flatMap(({ nodes, status }) => nodes.map((node) => ({ node, drive: status?.drives.find((drive) => drive.node === node.id) }))))
  const working = $derived(disks.filter(({ node, drive }) => node.up && !drive?.failure))
  const told = $derived(working.flatMap(({ drive }) => drive ?? []))
  const size = (sizes: number[]) => bytes(sizes.reduce((all, one) => all + one, 0))
  const share = (some: unknown[], all: unknown[]) => ({ text: `${some.length} / ${all.length}`, isBad: some.length < all.length })
  const figures = $derived([
    { name: t('total_machines'), ...share(machines.filter(({ isUp }) => isUp), machines) },
    { name: t('total_disks'), ...share(working, disks) },
    { name: t('total_used'), text: size(told.map(({ chunks }) => chunks.live_bytes + chunks.dead_bytes)), isBad: false },
    { name: t('total_free'), text: size(told.map(({ drive }) => drive.free_bytes)), isBad: false },
  ])
</script>

<dl>
  {#each figures as { name, text, isBad } (name)}
    <div class={{ bad: isBad }}>
      <dt>{name}</dt>
      <dd>{text}</dd>
    </div>
  {/each}
</dl>
{#if told.length < disks.length}<p>{t('total_partial', { told: told.length, count: disks.length })}</p>{/if}

<style>
  dl {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(9.5rem, 1fr));
    gap: var(--gap-3);
    max-width: 46rem;
    margin: 0;
  }
  div {
    display: grid;
    align-content: space-between;
    padding: var(--gap-3) var(--gap-4);
    background: var(--surface);
    border: 1px solid var(--line);
    border-radius: var(--radius-large);
  }
  dt,
  p {
    font-size: var(--text-small);
    color: var(--ink-soft);
  }
  dd {
    margin: 0;
    font-size: var(--text-title);
    font-weight: 600;
  }
  .bad dd {
    color: var(--danger);
  }
</style>
