<!-- The icon of an entry, in the colour that people know for its type. -->
<script lang="ts">
  import type { Entry } from '../api/types'
  import Icon from '../ui/Icon.svelte'
  import { iconOf } from './kind'

  const { entry, size = 24 }: { entry: Entry; size?: number } = $props()
  const name = $derived(iconOf(entry))
</script>

<span data-icon={name}><Icon {name} {size} /></span>

<style>
  span {
    display: flex;
    color: var(--ink-soft);
  }
  span :global(path) {
    fill: color-mix(in srgb, currentColor 14%, transparent);
    stroke-width: 1.5;
  }
  [data-icon='code'] :global(path),
  [data-icon='audio'] :global(path) {
    fill: none;
  }
  [data-icon='folder'] {
    color: var(--clay);
  }
  [data-icon='pdf'] {
    color: var(--danger);
  }
  [data-icon='sheet'] {
    color: var(--good);
  }
  [data-icon='slides'],
  [data-icon='archive'] {
    color: var(--warn);
  }
  [data-icon='document'],
  [data-icon='code'] {
    color: var(--blue);
  }
  [data-icon='image'],
  [data-icon='media'],
  [data-icon='audio'] {
    color: var(--plum);
  }
</style>
