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
  import Button from '../ui/Button.svelte'
  import Icon from '../ui/Icon.svelte'
  import { t } from '../words/words'

  const { items }: { items: Item[] } = $props()
</script>

<div class="menu" role="toolbar" aria-label={t('actions')}>
  {#each items.filter(({ isExtra }) => !isExtra) as { word, icon, run, danger, isPlain }, index (word)}
    <Button weight="quiet" {danger} onclick={run} title={t(word)}><Icon name={icon} size={18} /><span class={{ 'only-read-aloud': isPlain, later: index >= 4 }}>{t(word)}</span></Button>
  {/each}
</div>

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
    span {
      position: absolute;
      width: 1px;
      height: 1px;
      overflow: hidden;
      clip-path: inset(50%);
    }
    .menu :global(button) {
      padding: 0 var(--gap-2);
      min-width: var(--target);
    }
  }
  @media (max-width: 40rem) {
    .menu {
      flex: 1 0 100%;
      justify-content: space-between;
    }
    .menu :global(button) {
      min-width: 0;
    }
  }
</style>
