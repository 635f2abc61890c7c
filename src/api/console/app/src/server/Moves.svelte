<!-- Data on its way to other disks, with progress and time left. Shows nothing while nothing moves. -->
<script lang="ts">
  import { untrack } from 'svelte'
  import type { Moves, Safety } from '../api/cluster'
  import Card from '../ui/Card.svelte'
  import Meter from '../ui/Meter.svelte'
  import Notice from '../ui/Notice.svelte'
  import { bytes, span, t } from '../words/words'

  const { moves, safety }: { moves: Moves; safety: Safety } = $props()
  /** The server knows only what is left, so progress counts from the most that this page has seen. */
  let most = $state({ groups: 0, bytes: 0 })
  $effect(() => {
    const before = untrack(() => ({ ...most }))
    most = { groups: moves.groups_left && Math.max(before.groups, moves.groups_left), bytes: safety.bytes_moving && Math.max(before.bytes, safety.bytes_moving) }
  })

  const left = (size: number | null, seconds: number | null) =>
    [size ? t('moves_size', { size: bytes(size) }) : '', seconds ? t('moves_time', { left: span(seconds) }) : t('moves_time_unknown')].filter(Boolean).join(' · ')
</script>

{#snippet move(label: string, rest: number, whole: number, note: string)}
  <div>
    <p>{label}</p>
    <Meter {label} part={whole - rest} {whole} />
    <p class="note">{note}</p>
  </div>
{/snippet}

{#if moves.groups_left + safety.volumes_moving + moves.disks_missing > 0}
  <Card title={t('moves')}>
    {#if moves.disks_missing > 0}<Notice tone="warn">{t('moves_stuck', { count: moves.disks_missing })}</Notice>{/if}
    {#if moves.groups_left > 0}
      {@render move(t('moves_groups', { count: moves.groups_left }), moves.groups_left, most.groups, left(moves.bytes_left, moves.seconds_left))}
    {/if}
    {#if safety.volumes_moving > 0}
      {@render move(t('moves_volumes', { count: safety.volumes_moving }), safety.bytes_moving, most.bytes, left(safety.bytes_moving, safety.seconds_left))}
    {/if}
  </Card>
{/if}

<style>
  .note {
    font-size: var(--text-small);
    color: var(--ink-soft);
  }
</style>
