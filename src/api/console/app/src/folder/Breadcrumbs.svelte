<!-- Links to the folder and its parents. -->
<script module lang="ts">
  export interface Step {
    title: string
    address: string
    /** Moves the dragged entries there. */
    drop?: () => void
  }
</script>

<script lang="ts">
  import { router } from '../app/route.svelte'
  import { harmless, t } from '../words/words'
  /** The last step is the folder itself. */
  const { steps, isDragging = false }: { steps: Step[]; isDragging?: boolean } = $props()
  let target = $state('')

  function over(event: DragEvent, address: string) {
    event.preventDefault()
    target = address
  }
</script>

<nav aria-label={t('breadcrumbs')}>
  <ol>
    {#each steps as { title, address, drop }, index (address)}
      {const takes = $derived(isDragging && drop !== undefined)}
      <li>
        <a
          href={address}
          class={{ takes, target: takes && target === address }}
          onclick={router.follow}
          ondragover={(event) => takes && over(event, address)}
          ondragleave={() => (target = '')}
          ondrop={(event) => takes && (event.preventDefault(), drop?.())}
          aria-current={index === steps.length - 1 ? 'page' : undefined}>{harmless(title)}</a
        >
      </li>
    {/each}
  </ol>
</nav>

<style>
  ol {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    margin: 0;
    padding: 0;
    list-style: none;
  }
  li + li::before {
    content: '/';
    margin: 0 var(--gap-2);
    color: var(--ink-soft);
  }
  a {
    display: inline-block;
    padding: var(--gap-2) 0;
    color: var(--ink-soft);
    text-decoration: none;
    overflow-wrap: anywhere;
  }
  a:hover {
    text-decoration: underline;
  }
  .takes {
    padding-inline: var(--gap-3);
    border-radius: var(--radius);
    outline: 1px dashed var(--line-strong);
  }
  .target {
    background: var(--clay-tint);
    outline: 2px solid var(--clay);
  }
  a[aria-current] {
    font: 600 var(--text-large) var(--font-display);
    color: var(--ink);
  }
</style>
