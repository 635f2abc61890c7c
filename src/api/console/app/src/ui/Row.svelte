<!-- An item of a list: its name, highlighted marks, what else there is to say about it, a note, and actions. -->
<script lang="ts">
  import type { Snippet } from 'svelte'
  import { router } from '../app/route.svelte'
  import Icon from './Icon.svelte'
  import type { IconName } from './icons'
  import { harmless } from '../words/words'

  /** With an `address`, the name is a link. */
  type Props = { name: string; icon?: IconName; address?: string; marks?: string[]; about?: Snippet; note: string; children?: Snippet }
  const { name, icon, address, marks = [], about, note, children }: Props = $props()
</script>

<li>
  {#if icon}<span class="icon"><Icon name={icon} size={24} /></span>{/if}
  <div class="words">
    <p>{#if address}<a href={address} onclick={router.follow}>{harmless(name)}</a>{:else}{harmless(name)}{/if}{#each marks as mark (mark)}{' '}<em>{mark}</em>{/each}</p>
    {@render about?.()}
    {#if note}<p class="note">{harmless(note)}</p>{/if}
  </div>
  {#if children}<div class="actions">{@render children()}</div>{/if}
</li>

<style>
  li {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    justify-content: space-between;
    gap: var(--gap-1) var(--gap-3);
    padding: var(--gap-2) 0;
    border-top: 1px solid var(--line);
  }
  .icon {
    display: flex;
    color: var(--ink-soft);
  }
  .actions {
    position: relative;
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: var(--gap-2);
  }
  .words {
    flex: 1 1 9rem;
    min-width: 0;
    overflow-wrap: anywhere;
  }
  /* The whole row can be clicked. */
  li:has(a) {
    position: relative;
  }
  li:has(a):hover {
    background: var(--surface-hover);
  }
  a {
    font-weight: 550;
    color: inherit;
    text-decoration: none;
  }
  a::after {
    position: absolute;
    inset: 0;
    content: '';
  }
  em {
    padding: 0 var(--gap-2);
    font-size: var(--text-small);
    font-style: normal;
    white-space: nowrap;
    color: var(--clay-strong);
    background: var(--clay-tint);
    border-radius: var(--radius);
  }
  .note {
    font-size: var(--text-small);
    color: var(--ink-soft);
  }
</style>
