<!-- The entries of a folder or a search, as a list or as tiles. Only entries near the visible area are rendered.
     The focus stays on the grid, and `aria-activedescendant` names the active row, so that rows can be removed. -->
<script lang="ts">
  import { untrack, type Snippet } from 'svelte'
  import type { Entry } from '../api/types'
  import Icon from '../ui/Icon.svelte'
  import { t, type Word } from '../words/words'
  import { clipboard } from './clipboard.svelte'
  import ContextMenu from './ContextMenu.svelte'
  import EntryCells from './EntryCells.svelte'
  import type { Item } from './EntryMenu.svelte'
  import { kindOf } from './kind'
  import { columns, type Column, type Order } from './order'
  import { dragged, Selection } from './selection.svelte'
  import { sharing } from './sharing.svelte'
  import { visible, type Layout } from './window'

  interface Props {
    entries: Entry[]
    selection: Selection
    order?: Order
    sort?: (order: Order) => void
    open: (entry: Entry) => void
    /** Handles keys that do not move the selection, with the entries to which they apply. */
    key?: (event: KeyboardEvent, entries: Entry[]) => void
    /** What can be done with the selected entries, for the menu of a right click. */
    items?: Item[]
    /** Returns what dropping entries on a folder does, or nothing if it cannot take them. */
    moverTo?: (folder: Entry, entries: Entry[]) => (() => void) | undefined
    /** Receives local files that are dropped on a folder. */
    receive?: (entry: Entry, data: DataTransfer) => void
    placeOf?: (entry: Entry) => string
    /** For entries of a drive: marks those that have links or members. */
    marksShared?: boolean
    /** Returns the name that is shown beside the time, if any. */
    authorOf?: (entry: Entry) => string
    /** Replaces the times of the last change. */
    times?: { heading: Word; of: (entry: Entry) => string }
    /** Called near the end of the entries, if there are more. */
    more?: () => void
    tiles?: boolean
    /** Grey rows then stand in until there are entries. */
    isLoading?: boolean
    picturesOf?: (entry: Entry) => string[]
    /** A further cell, for which the rows of a list get a second line. */
    below?: Snippet<[Entry]>
    empty: Snippet
  }
  const { entries, selection, order, sort, open, key, items, moverTo, receive, placeOf, marksShared = false, authorOf, times, more, tiles = false, isLoading = false, picturesOf, below, empty }: Props = $props()

  const LIST: Layout = { columns: 1, height: 48 }
  const TILE_WIDTH = 172
  const TILE_HEIGHT = 176
  const GREY_WIDTHS = [34, 22, 41, 27, 18, 31]
  const HELD_MS = 500
  /** On touch screens, a long press selects an entry, and taps then select others. */
  const byTouch = matchMedia('(hover: none)').matches
  const DRAGGED = 'application/x-onggi-entries'
  const headings: Record<Column, Word> = $derived({ name: 'column_name', modified: times?.heading ?? 'column_modified', size: 'column_size' })
  const grid = $props.id()
  let scroller = $state<HTMLElement>()
  let scrollTop = $state(0)
  let height = $state(600)
  let width = $state(600)
  let target = $state('')
  let menuAt = $state.raw<{ x: number; y: number } | null>(null)
  let holding: ReturnType<typeof setTimeout> | undefined
  let held = false

  const layout = $derived(tiles ? { columns: Math.max(2, Math.floor(width / TILE_WIDTH)), height: TILE_HEIGHT } : below ? { columns: 1, height: 68 } : LIST)
  const shown = $derived(visible(scrollTop, height, layout, entries.length))
  const rows = $derived(entries.slice(shown.from, shown.to))
  // `aria-activedescendant` must name an existing row. If the active row is not rendered, the next key scrolls to it.
  const activeIsDrawn = $derived(shown.from <= selection.active && selection.active < shown.to)
  const hasAuthors = $derived(authorOf !== undefined && entries.some(authorOf))
  const hasMenu = $derived(items !== undefined && !tiles)
  const cut = $derived(new Set(clipboard.held?.cut ? clipboard.held.entries.map((entry) => entry.id) : []))

  $effect(() => {
    if (shown.to === entries.length) untrack(() => more?.())
  })

  $effect(() => (marksShared ? sharing.watch(rows.map(({ path }) => path)) : undefined))

  $effect(() => {
    dragged.entries = selection.isDragged ? selection.entries(entries) : []
    return () => (dragged.entries = [])
  })

  /** In a list, its first page would be a white square. */
  const isPdf = (entry: Entry) => entry.type === 'file' && kindOf(entry) === 'pdf'

  function sortBy(by: Column) {
    sort?.({ by, down: order?.by === by ? !order.down : false })
  }

  function choose(event: MouseEvent, entry: Entry, index: number) {
    if (event.shiftKey) selection.range(entries, index)
    else if (event.ctrlKey || event.metaKey) selection.toggle(entries, index)
    else if (byTouch) tap(entry, index)
    else selection.only(entries, index)
  }

  /** Opens an entry after a plain click on its name. All other clicks count as clicks on the row. */
  function chooseName(event: MouseEvent, entry: Entry, index: number) {
    if (byTouch || event.ctrlKey || event.metaKey || event.shiftKey) return
    event.stopPropagation()
    selection.only(entries, index)
    open(entry)
    ignoreSecondClick()
  }

  /** People double-click names out of habit. The second click must not act on what the first one has opened. */
  function ignoreSecondClick() {
    const listening = new AbortController()
    const ignore = (event: MouseEvent) => {
      if (event.detail < 2) return listening.abort()
      event.preventDefault()
      event.stopPropagation()
    }
    for (const type of ['mousedown', 'click', 'dblclick'] as const) addEventListener(type, ignore, { capture: true, signal: listening.signal })
  }

  function tap(entry: Entry, index: number) {
    if (selection.entries(entries).length > 0) selection.toggle(entries, index)
    else open(entry)
  }

  function press(event: PointerEvent, index: number) {
    held = false
    if (event.pointerType === 'mouse') return
    holding = setTimeout(() => {
      held = true
      selection.toggle(entries, index)
    }, HELD_MS)
  }
  const release = () => clearTimeout(holding)

  /** Ignores the click that some browsers send at the end of a long press. */
  function afterHolding(event: MouseEvent) {
    if (held) event.stopPropagation()
    held = false
  }

  function onkeydown(event: KeyboardEvent) {
    const page = Math.max(1, Math.floor(height / layout.height) - 2) * layout.columns
    const last = entries.length - 1
    const step = {
      ArrowDown: layout.columns,
      ArrowUp: -layout.columns,
      ArrowRight: tiles ? 1 : undefined,
      ArrowLeft: tiles ? -1 : undefined,
      PageDown: page,
      PageUp: -page,
      Home: -Infinity,
      End: Infinity,
    }[event.key]
    const to = step === undefined ? undefined : Math.min(last, Math.max(0, selection.active + step))
    const active = entries[selection.active]
    if (to !== undefined && last >= 0) {
      if (event.shiftKey) selection.range(entries, to)
      else if (event.ctrlKey) selection.active = to
      else selection.only(entries, to)
      reveal(to)
    } else if (event.key === ' ') selection.toggle(entries, selection.active)
    else if (event.key === 'Enter' && active) open(active)
    else if (event.key === 'Escape') selection.clear()
    else if (event.key === 'a' && (event.ctrlKey || event.metaKey)) selection.all(entries)
    else {
      const chosen = selection.entries(entries)
      return key?.(event, chosen.length > 0 ? chosen : active ? [active] : [])
    }
    event.preventDefault()
  }

  /** A right click comes from a row, the menu key from the grid. On touch screens, a long press selects instead. */
  function oncontextmenu(event: MouseEvent) {
    const row = event.target === event.currentTarget ? document.getElementById(`${grid}-${selection.active}`) : (event.target as Element).closest('.body .row')
    const index = Number(row?.getAttribute('aria-rowindex')) - 2
    const entry = entries[index]
    if (!items || byTouch || !row || !entry) return
    event.preventDefault()
    if (!selection.ids.has(entry.id)) selection.only(entries, index)
    const { left, bottom } = row.getBoundingClientRect()
    menuAt = event.target === event.currentTarget ? { x: left, y: bottom } : { x: event.clientX, y: event.clientY }
  }

  function openMenu(event: MouseEvent, entry: Entry, index: number) {
    event.stopPropagation()
    if (!selection.ids.has(entry.id)) selection.only(entries, index)
    const { left, bottom } = (event.currentTarget as Element).getBoundingClientRect()
    menuAt = { x: left, y: bottom }
  }

  function closeMenu() {
    menuAt = null
    document.getElementById(grid)?.focus()
  }

  const topOf = (index: number) => Math.floor(index / layout.columns) * layout.height

  function reveal(index: number) {
    if (!scroller) return
    const top = topOf(index)
    const bottom = top + layout.height
    if (top < scroller.scrollTop) scroller.scrollTop = top
    else if (bottom > scroller.scrollTop + scroller.clientHeight) scroller.scrollTop = bottom - scroller.clientHeight
  }

  function drag(event: DragEvent, index: number) {
    const entry = entries[index]
    if (!entry || !event.dataTransfer) return
    if (!selection.ids.has(entry.id)) selection.only(entries, index)
    event.dataTransfer.setData(DRAGGED, 'chosen')
    event.dataTransfer.effectAllowed = 'move'
    selection.isDragged = true
  }

  const endDrag = () => (selection.isDragged = false)

  /** Returns what a drop on this entry would do, or undefined if it cannot take the dragged data. */
  function drop({ dataTransfer }: DragEvent, entry: Entry): (() => void) | undefined {
    if (entry.type !== 'folder' || !dataTransfer) return undefined
    if (moverTo && dataTransfer.types.includes(DRAGGED)) return moverTo(entry, selection.entries(entries))
    return receive && dataTransfer.types.includes('Files') ? () => receive(entry, dataTransfer) : undefined
  }

  function over(event: DragEvent, entry: Entry) {
    if (!drop(event, entry)) return
    event.preventDefault()
    target = entry.id
  }

  function dropped(event: DragEvent, entry: Entry) {
    target = ''
    const run = drop(event, entry)
    if (!run) return
    event.preventDefault()
    run()
  }
</script>

<!-- A row that was moved or scrolled away is gone, and no longer reports the end of its drag. -->
<svelte:window ondragend={endDrag} ondrop={endDrag} onpointerup={endDrag} />

<div class={['frame', { 'with-menu': hasMenu }]} style:--time-width="{9 + (times ? 5 : 0) + (hasAuthors ? 5 : 0)}rem">
  <div
    id={grid}
    class="grid"
    role="grid"
    tabindex="0"
    aria-label={t('nav_files')}
    aria-rowcount={entries.length + 1}
    aria-busy={isLoading}
    aria-multiselectable="true"
    aria-activedescendant={activeIsDrawn ? `${grid}-${selection.active}` : undefined}
    {onkeydown}
    {oncontextmenu}
  >
    <div class="row head" role="row" aria-rowindex="1">
      {#each columns as column (column)}
        {const sorted = $derived(order?.by === column)}
        <div role="columnheader" class={column} aria-sort={sorted ? (order?.down ? 'descending' : 'ascending') : undefined}>
          {#if sort}
            <button tabindex="-1" type="button" onclick={() => sortBy(column)}>
              {t(headings[column])}{#if sorted}<Icon name={order?.down ? 'down' : 'up'} size={14} />{/if}
            </button>
          {:else}{t(headings[column])}{/if}
        </div>
      {/each}
    </div>
    <div
      class="body"
      role="rowgroup"
      bind:this={scroller}
      bind:clientHeight={height}
      bind:clientWidth={width}
      onscroll={(event) => (scrollTop = event.currentTarget.scrollTop)}
    >
      <div class="all" role="presentation" style:height="{topOf(entries.length + layout.columns - 1)}px">
        {#each rows as entry, offset (entry.id)}
          {const index = $derived(shown.from + offset)}
          {const chosen = $derived(selection.ids.has(entry.id))}
          <!-- svelte-ignore a11y_click_events_have_key_events, a11y_interactive_supports_focus -->
          <div
            id="{grid}-{index}"
            class={['row', { tile: tiles, chosen, active: index === selection.active, cut: cut.has(entry.id), target: target === entry.id }]}
            role="row"
            aria-rowindex={index + 2}
            aria-selected={chosen}
            style:top="{topOf(index)}px"
            style:inset-inline-start="{((index % layout.columns) * 100) / layout.columns}%"
            style:width="{100 / layout.columns}%"
            style:height="{layout.height}px"
            draggable={moverTo && !byTouch ? 'true' : undefined}
            onpointerdown={(event) => press(event, index)}
            onpointerup={release}
            onpointercancel={release}
            onclickcapture={afterHolding}
            onclick={(event) => choose(event, entry, index)}
            ondblclick={() => byTouch || open(entry)}
            ondragstart={(event) => drag(event, index)}
            ondragover={(event) => over(event, entry)}
            ondragleave={() => (target = '')}
            ondrop={(event) => dropped(event, entry)}
          >
            <EntryCells
              {entry}
              {chosen}
              place={placeOf?.(entry)}
              marks={marksShared ? sharing.of(entry.path) : undefined}
              author={authorOf?.(entry)}
              menu={hasMenu ? (event) => openMenu(event, entry, index) : undefined}
              time={times?.of(entry)}
              pictures={tiles || !isPdf(entry) ? picturesOf?.(entry) : undefined}
              name={(event) => chooseName(event, entry, index)}
              tick={(event) => (event.stopPropagation(), selection.toggle(entries, index))}
            />
            {@render below?.(entry)}
          </div>
        {/each}
      </div>
    </div>
  </div>
  {#if entries.length === 0 && isLoading}
    <div class="grey" aria-hidden="true">
      {#each GREY_WIDTHS as percent (percent)}<div style:height="{LIST.height}px"><i></i><i style:width="{percent}%"></i></div>{/each}
    </div>
  {:else if entries.length === 0}<div class="empty">{@render empty()}</div>{/if}
</div>
{#if menuAt && items}<ContextMenu {items} {...menuAt} close={closeMenu} />{/if}

<style>
  .frame {
    position: relative;
    display: flex;
    flex: 1;
    min-height: 0;
    background: var(--surface);
    border: 1px solid var(--line);
    border-radius: var(--radius-large);
    overflow: hidden;
  }
  .grid {
    display: flex;
    flex: 1;
    flex-direction: column;
    min-width: 0;
    border-radius: inherit;
  }
  .grid:focus-visible {
    outline-offset: -2px;
  }
  .body {
    flex: 1;
    overflow-y: auto;
    overscroll-behavior: contain;
  }
  .all {
    position: relative;
  }
  .row {
    display: grid;
    grid-template-columns: minmax(0, 1fr) min(var(--time-width), 35%) 6rem;
    align-items: center;
    gap: var(--gap-3);
    padding: 0 var(--gap-4);
  }
  .with-menu .row {
    padding-inline-end: var(--target);
  }
  .body .row {
    position: absolute;
    border-bottom: 1px solid var(--line);
    user-select: none;
  }
  .body .row:hover {
    background: var(--surface-hover);
  }
  .body .row.chosen {
    background: var(--surface-selected);
  }
  .grid:focus-visible .active {
    box-shadow: inset 3px 0 var(--clay);
  }
  .target {
    outline: 2px solid var(--clay);
    outline-offset: -2px;
  }
  .body .tile {
    display: block;
    padding: var(--gap-2);
    border: 0;
    border-radius: var(--radius);
  }
  .head {
    flex: none;
    min-height: 2.5rem;
    color: var(--ink-soft);
    font-size: var(--text-small);
    border-bottom: 1px solid var(--line);
    scrollbar-gutter: stable;
  }
  .head button {
    display: inline-flex;
    align-items: center;
    gap: var(--gap-1);
    min-height: var(--target-small);
    padding: 0;
    background: none;
    border: 0;
    font-weight: 550;
  }
  .size {
    text-align: end;
  }
  /* They come late, so that a folder that is there at once does not flicker. */
  .grey {
    position: absolute;
    inset: 2.5rem 0 0;
    pointer-events: none;
    animation: appear 0.2s 0.1s backwards;
  }
  .grey div {
    display: flex;
    align-items: center;
    gap: var(--gap-3);
    padding: 0 var(--gap-4);
    border-bottom: 1px solid var(--line);
  }
  .grey i {
    width: 1.25rem;
    height: 1rem;
    background: var(--line);
    border-radius: var(--radius);
  }
  @keyframes appear {
    from {
      opacity: 0;
    }
  }
  .empty {
    position: absolute;
    inset: 2.5rem 0 0;
    display: grid;
    place-content: center;
    justify-items: center;
    gap: var(--gap-2);
    padding: var(--gap-4);
    text-align: center;
    color: var(--ink-soft);
    pointer-events: none;
  }
  @media (max-width: 68rem) {
    .row {
      grid-template-columns: minmax(0, 1fr) auto;
    }
    .head {
      grid-template-columns: minmax(0, 1fr) auto 4.5rem;
    }
  }
</style>
