<!-- Links to the parts of a page, one of which is open. -->
<script lang="ts">
  import { router } from '../app/route.svelte'

  const { label, tabs }: { label: string; tabs: { text: string; address: string; isOpen: boolean }[] } = $props()
</script>

<nav aria-label={label}>
  {#each tabs as { text, address, isOpen } (address)}<a href={address} onclick={router.follow} aria-current={isOpen ? 'page' : undefined}>{text}</a>{/each}
</nav>

<style>
  nav {
    display: flex;
    flex: none;
    flex-wrap: wrap;
    max-width: 46rem;
    border-bottom: 1px solid var(--line);
  }
  a {
    display: flex;
    align-items: center;
    min-height: var(--target);
    margin-bottom: -1px;
    padding: 0 var(--gap-3);
    color: var(--ink-soft);
    text-decoration: none;
    border-bottom: 2px solid transparent;
  }
  a:hover {
    color: var(--ink);
  }
  a[aria-current] {
    font-weight: 600;
    color: var(--clay-strong);
    border-color: var(--clay);
  }
</style>
