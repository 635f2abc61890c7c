<!-- Says that an entry has a link or members. Tiles and phones show only the icons. -->
<script lang="ts">
  import Icon from '../ui/Icon.svelte'
  import type { IconName } from '../ui/icons'
  import { t } from '../words/words'
  import type { Marks } from './sharing.svelte'

  const { hasLink, members }: Marks = $props()
</script>

{#snippet mark(icon: IconName, text: string)}<span class="mark" role="img" aria-label={text} title={text}><Icon name={icon} size={14} /><span>{text}</span></span>{/snippet}

{#if members > 0}{@render mark('people', t('mark_members', { count: members }))}{/if}
{#if hasLink}{@render mark('link', t('mark_link'))}{/if}

<style>
  .mark {
    display: flex;
    flex: none;
    align-items: center;
    gap: var(--gap-1);
    height: 1.375rem;
    padding: 0 var(--gap-2);
    font-size: 0.75rem;
    white-space: nowrap;
    color: var(--clay-strong);
    background: var(--clay-tint);
    border-radius: 1rem;
  }
  :global(.tile) .mark {
    padding: 0 var(--gap-1);
  }
  :global(.tile) .mark span {
    display: none;
  }
  @media (max-width: 68rem) {
    .mark {
      padding: 0 var(--gap-1);
    }
    .mark span {
      display: none;
    }
  }
</style>
