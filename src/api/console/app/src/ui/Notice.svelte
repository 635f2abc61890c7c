<!-- A coloured box for something that needs attention: `bad` now, `warn` soon. -->
<script lang="ts">
  import type { Snippet } from 'svelte'
  const { tone = 'bad', children }: { tone?: 'bad' | 'warn'; children: Snippet } = $props()
</script>

<div class={tone} role={tone === 'bad' ? 'alert' : 'status'}>{@render children()}</div>

<style>
  div {
    display: flex;
    flex: none;
    flex-wrap: wrap;
    align-items: center;
    justify-content: space-between;
    gap: var(--gap-2);
    max-width: 46rem;
    padding: var(--gap-3) var(--gap-4);
    overflow-wrap: anywhere;
    border-radius: var(--radius);
  }
  .bad {
    color: var(--danger);
    background: var(--danger-tint);
  }
  .warn {
    color: var(--warn);
    background: var(--warn-tint);
  }
</style>
