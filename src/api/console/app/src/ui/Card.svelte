<!-- A box around related content. -->
<script lang="ts">
  import type { Snippet } from 'svelte'
  const { title, children }: { title?: string; children: Snippet } = $props()
</script>

<section>
  {#if title}<h2>{title}</h2>{/if}
  {@render children()}
</section>

<style>
  section {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    gap: var(--gap-3);
    max-width: 46rem;
    padding: var(--gap-4) var(--gap-5);
    background: var(--surface);
    border: 1px solid var(--line);
    border-radius: var(--radius-large);
  }
  section > :global(ul:first-child > li:first-child) {
    border-top: 0;
  }
  h2 {
    font-size: var(--text-large);
  }
</style>
