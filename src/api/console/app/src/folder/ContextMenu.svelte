<!-- The actions for the selected entries, at the place of a right click. -->
<script lang="ts">
  import Icon from '../ui/Icon.svelte'
  import { t } from '../words/words'
  import type { Item } from './EntryMenu.svelte'

  const { items, x, y, close }: { items: Item[]; x: number; y: number; close: () => void } = $props()
  const MARGIN = 8
  let menu = $state<HTMLElement>()

  $effect(() => {
    if (!menu) return
    menu.style.left = `${Math.max(MARGIN, Math.min(x, innerWidth - menu.offsetWidth - MARGIN))}px`
    menu.style.top = `${Math.max(MARGIN, Math.min(y, innerHeight - menu.offsetHeight - MARGIN))}px`
    menu.querySelector('button')?.focus()
  })

  function onkeydown(event: KeyboardEvent) {
    event.stopPropagation()
    const buttons = [...(menu?.querySelectorAll('button') ?? [])]
    const at = buttons.findIndex((button) => button === document.activeElement)
    const to = { ArrowDown: (at + 1) % buttons.length, ArrowUp: at - 1, Home: 0, End: -1 }[event.key]
    if (to !== undefined) buttons.at(to)?.focus()
    else if (event.key === 'Escape' || event.key === 'Tab') close()
    else return
    event.preventDefault()
  }

  const outside = (event: Event) => menu?.contains(event.target as Node) || close()
</script>

<svelte:window onpointerdown={outside} onwheel={outside} onresize={close} onpopstate={close} />

<div role="menu" tabindex="-1" aria-label={t('actions')} bind:this={menu} {onkeydown} oncontextmenu={(event) => event.preventDefault()}>
  {#each items as { word, icon, run, danger } (word)}
    <button type="button" role="menuitem" tabindex="-1" class={{ danger }} onclick={() => (run(), close())}><Icon name={icon} size={18} />{t(word)}</button>
  {/each}
</div>

<style>
  div {
    position: fixed;
    z-index: 25;
    display: grid;
    width: max-content;
    min-width: 12rem;
    padding: var(--gap-1);
    background: var(--surface);
    border: 1px solid var(--line);
    border-radius: var(--radius);
    box-shadow: var(--shadow-high);
  }
  button {
    display: flex;
    align-items: center;
    gap: var(--gap-3);
    min-height: var(--target-small);
    padding: 0 var(--gap-3);
    background: none;
    border: 0;
    border-radius: var(--radius);
    outline-offset: -2px;
  }
  button:hover {
    background: var(--surface-hover);
  }
  .danger {
    color: var(--danger);
  }
</style>
