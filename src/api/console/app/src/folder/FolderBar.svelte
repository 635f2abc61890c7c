<!-- The line above the entries of a folder: its path with buttons, or what can be done with the selected entries. -->
<script lang="ts">
  import type { Snippet } from 'svelte'
  import { t } from '../words/words'
  import Breadcrumbs, { type Step } from './Breadcrumbs.svelte'
  import EntryMenu, { type Item } from './EntryMenu.svelte'

  /** `chosen`: the number of selected entries, to which the items apply. While they are dragged, the path is a target. */
  type Props = { chosen: number; items: Item[]; steps: Step[]; isDragging?: boolean; tools?: Snippet; children: Snippet }
  const { chosen, items, steps, isDragging = false, tools, children }: Props = $props()
</script>

<div class="bar">
  {#if isDragging}
    <Breadcrumbs {steps} isDragging />
  {:else if chosen > 0}
    <p>{t('selected', { count: chosen })}</p>
    <EntryMenu {items} />
  {:else}
    <div class="path"><Breadcrumbs {steps} />{@render tools?.()}</div>
    <div class="buttons">{@render children()}</div>
  {/if}
</div>

<style>
  .bar {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    justify-content: space-between;
    gap: var(--gap-2) var(--gap-4);
    min-height: 3.25rem;
  }
  p {
    font-weight: 600;
  }
  .path {
    display: flex;
    flex: 1 1 auto;
    align-items: center;
  }
  .path :global(nav) {
    flex: 1;
  }
  .buttons {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: var(--gap-2);
  }
  .buttons :global([aria-pressed='true']) {
    color: var(--clay-strong);
    background: var(--clay-tint);
    border-color: var(--clay);
  }
  @media (max-width: 68rem) {
    .bar {
      padding-bottom: var(--gap-2);
    }
    .buttons {
      flex-wrap: nowrap;
      align-items: stretch;
      gap: var(--gap-1);
    }
    .buttons > :global(button:has(svg)) {
      flex: 1 1 auto;
      flex-direction: column;
      gap: 0;
      min-width: var(--target);
      padding: var(--gap-1) clamp(2px, 2vw - 0.4rem, 0.5rem);
      font-size: 0.6875rem;
      font-weight: 400;
      white-space: normal;
    }
  }
  @media (max-width: 40rem) {
    .bar {
      row-gap: 0;
    }
    p {
      line-height: var(--target);
    }
    .path,
    .buttons {
      flex: 1 1 100%;
    }
  }
</style>
