<!-- A page with a title and its actions. -->
<script lang="ts">
  import type { Snippet } from 'svelte'
  import { t } from '../words/words'

  const { title, actions, children }: { title: string; actions?: Snippet; children: Snippet } = $props()
</script>

<svelte:head><title>{title} · {t('product')}</title></svelte:head>

<div class="page">
  <header>
    <h1>{title}</h1>
    {@render actions?.()}
  </header>
  {@render children()}
</div>

<style>
  .page {
    display: flex;
    flex-direction: column;
    flex: 1;
    gap: var(--gap-3);
    min-height: 0;
  }
  header {
    display: flex;
    flex: none;
    flex-wrap: wrap;
    align-items: center;
    justify-content: space-between;
    gap: var(--gap-2);
    min-height: 3.25rem;
  }
  h1 {
    font-size: var(--text-title);
    overflow-wrap: anywhere;
  }
</style>
