<!-- The line of a file that a search has matched, with the words marked, below the name in its row. -->
<script lang="ts">
  import { harmless } from '../words/words'

  const { line, words }: { line: string; words: string } = $props()
  /** Only letters and digits, so none needs an escape. */
  const sought = $derived(words.normalize().match(/[\p{L}\p{N}]+/gu) ?? [])
  /** Every second piece is a word. */
  const pieces = $derived(sought.length > 0 ? harmless(line).split(new RegExp(`(${sought.join('|')})`, 'iu')) : [harmless(line)])
</script>

<div role="gridcell" class="context">{#each pieces as piece, at (at)}{#if at % 2}<mark>{piece}</mark>{:else}{piece}{/if}{/each}</div>

<style>
  .context {
    position: absolute;
    inset: auto var(--gap-4) 0.4rem 6rem;
    overflow: hidden;
    color: var(--ink-soft);
    font-size: var(--text-small);
    text-overflow: ellipsis;
    white-space: nowrap;
  }
  mark {
    color: var(--ink);
    background: var(--warn-tint);
    border-radius: 0.2rem;
  }
  :global(.row:not(.tile):has(> .context)) {
    padding-bottom: 1.4rem;
  }
  /* In a narrow window, the time is below the name, too. */
  :global(.row:not(.tile):has(> .context) > .modified) {
    bottom: 1.7rem;
  }
  :global(.tile) .context {
    display: none;
  }
</style>
