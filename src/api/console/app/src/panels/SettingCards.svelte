<!-- The cards with the settings of a bucket, below one line that says which are on and leads to each. -->
<script module lang="ts">
  import { createContext } from 'svelte'

  export interface Listed {
    title: string
    /** `undefined` until the first answer. */
    isOn?: boolean
    element?: HTMLElement
  }
  /** Each card adds itself. */
  export const [listedCards, setListedCards] = createContext<Listed[]>()
</script>

<script lang="ts">
  import type { Snippet } from 'svelte'
  import Icon from '../ui/Icon.svelte'
  import { t } from '../words/words'

  const { children }: { children: Snippet } = $props()
  const cards = $state<Listed[]>([])
  setListedCards(cards)

  function show({ element }: Listed) {
    element?.focus({ preventScroll: true })
    element?.scrollIntoView({ block: 'center' })
  }
</script>

<ul aria-label={t('bucket_settings')}>
  {#each cards as card (card.title)}
    <li>
      <button type="button" class={{ on: card.isOn }} aria-label={card.isOn ? t('setting_on', { title: card.title }) : undefined} onclick={() => show(card)}>
        {#if card.isOn}<Icon name="check" size={16} />{/if}{card.title}
      </button>
    </li>
  {/each}
</ul>
<div>{@render children()}</div>

<style>
  ul {
    display: flex;
    flex-wrap: wrap;
    gap: var(--gap-2);
  }
  button {
    display: flex;
    align-items: center;
    gap: var(--gap-1);
    min-height: var(--target-small);
    padding: 0 var(--gap-3);
    font-size: var(--text-small);
    color: var(--ink-soft);
    background: var(--surface);
    border: 1px solid var(--line);
    border-radius: var(--radius);
  }
  .on {
    font-weight: 600;
    color: var(--clay-strong);
    background: var(--clay-tint);
    border-color: var(--clay);
  }
  div {
    display: grid;
    grid-template-columns: repeat(auto-fill, minmax(min(100%, 30rem), 1fr));
    gap: var(--gap-3);
    max-width: 92rem;
  }
  div :global(section) {
    align-content: start;
    height: 100%;
  }
</style>
