<!-- The actions for the selected entries. -->
<script module lang="ts">
  import type { IconName } from '../ui/icons'
  import type { Word } from '../words/words'

  export interface Item {
    word: Word
    icon: IconName
    run: () => void
    danger?: boolean
    /** Only for the menu of a right click, because the bar must fit in one line. */
    isExtra?: boolean
    /** The bar shows only its icon. */
    isPlain?: boolean
  }
</script>

<script lang="ts">
  import { MediaQuery } from 'svelte/reactivity'
  import Button from '../ui/Button.svelte'
  import Dialog from '../ui/Dialog.svelte'
  import Icon from '../ui/Icon.svelte'
  import { t } from '../words/words'

  const { items }: { items: Item[] } = $props()
  /** A narrow bar has this many buttons. If there are more actions, the last button lists them all. */
  const NARROW_MAX = 5
  const COMMON: Word[] = ['download', 'share', 'move', 'delete']
  const narrow = new MediaQuery('max-width: 68rem')
  let isListed = $state(false)

  const inBar = $derived.by((): Item[] => {
    if (!narrow.current) return items.filter(({ isExtra }) => !isExtra)
    if (items.length <= NARROW_MAX) return items
    const first = items.toSorted((a, b) => Number(COMMON.includes(b.word)) - Number(COMMON.includes(a.word))).slice(0, NARROW_MAX - 1)
    return [...items.filter((item) => first.includes(item)), { word: 'nav_more', icon: 'more', run: () => (isListed = true) }]
  })
</script>

<div class="menu" role="toolbar" aria-label={t('actions')}>
  {#each inBar as { word, icon, run, danger, isPlain }, index (word)}
    <Button weight="quiet" {danger} onclick={run} title={t(word)}><Icon name={icon} size={18} /><span class={[!narrow.current && { 'only-read-aloud': isPlain, later: index >= 4 }]}>{t(word)}</span></Button>
  {/each}
</div>
{#if isListed}
  <Dialog title={t('actions')} close={() => (isListed = false)}>
    <div class="list">
      {#each items as { word, icon, run, danger } (word)}<Button weight="quiet" {danger} onclick={() => ((isListed = false), run())}><Icon name={icon} />{t(word)}</Button>{/each}
    </div>
  </Dialog>
{/if}

<style>
  .menu {
    display: flex;
    flex-wrap: wrap;
  }
  .menu :global(button) {
    padding: 0 var(--gap-3);
  }
  /* A second line would push the entries away between the two clicks of a double click. */
  @media (max-width: 88rem) {
    .later {
      position: absolute;
      width: 1px;
      height: 1px;
      overflow: hidden;
      clip-path: inset(50%);
    }
  }
  @media (max-width: 68rem) {
    .menu :global(button) {
      flex: 1 1 auto;
      flex-direction: column;
      gap: 0;
      padding: var(--gap-1) var(--gap-2);
      font-size: 0.6875rem;
    }
  }
  @media (max-width: 40rem) {
    .menu {
      flex: 1 0 100%;
    }
  }
  .list {
    display: grid;
  }
  .list :global(button) {
    justify-content: flex-start;
    gap: var(--gap-3);
    padding: 0;
  }
</style>
