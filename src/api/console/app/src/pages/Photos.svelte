<!-- All pictures and videos of the user's drive and spaces by month, the newest first. Only rows near the visible area are rendered. -->
<script lang="ts">
  import { tick, untrack } from 'svelte'
  import { pathOf } from '../api/members'
  import type { Entry } from '../api/types'
  import { menuOf, open, pressed } from '../folder/actions'
  import ContextMenu from '../folder/ContextMenu.svelte'
  import { Found, searchedIn } from '../folder/found.svelte'
  import { iconOf } from '../folder/kind'
  import { modifiedOf, sorted } from '../folder/order'
  import Picture from '../folder/Picture.svelte'
  import { picturesOf } from '../folder/pictures'
  import { shared } from '../folder/shared.svelte'
  import Icon from '../ui/Icon.svelte'
  import Notice from '../ui/Notice.svelte'
  import Page from '../ui/Page.svelte'
  import { inWords } from '../words/errors'
  import { harmless, month, t } from '../words/words'

  const PHOTOS_MAX = 50_000
  const TILE_PIXELS = 190
  const COLUMNS_MIN = 3
  const HEADING_PIXELS = 48
  const SPARE_PIXELS = 400
  /** `from` and `to` are indexes of photos. A row that begins a month has its `heading` above it. */
  type Row = { top: number; from: number; to: number; heading?: string }

  const found = new Found(async (signal) => {
    if (!shared.folders) await shared.load()
    return searchedIn(['', ...shared.spaces.map(pathOf)], { query: '', kinds: ['image', 'video'] }, PHOTOS_MAX, signal)
  })
  let gallery = $state<HTMLElement>()
  let scrollTop = $state(0)
  let width = $state(0)
  let height = $state(600)
  let menu = $state.raw<{ entry: Entry; x: number; y: number } | null>(null)
  /** The index of the one photo that Tab stops at. The arrow keys move it. */
  let active = $state(0)

  const photos = $derived(sorted(found.entries, { by: 'modified', down: true }))
  const months = $derived(photos.map((photo) => new Date(modifiedOf(photo) ?? 0)).map((date) => new Date(date.getFullYear(), date.getMonth()).getTime()))
  const columns = $derived(Math.max(COLUMNS_MIN, Math.round(width / TILE_PIXELS)))
  const side = $derived(Math.floor(width / columns))
  const rows = $derived.by(() => {
    const all: Row[] = []
    for (const [index, time] of months.entries()) {
      const last = all.at(-1)
      const isNew = time !== months[index - 1]
      if (last && !isNew && index - last.from < columns) last.to++
      else all.push({ top: (last ? last.top + side : 0) + (isNew ? HEADING_PIXELS : 0), from: index, to: index + 1, heading: isNew ? month(time) : undefined })
    }
    return all
  })
  const activeRow = $derived(rows.findIndex(({ to }) => Math.min(active, photos.length - 1) < to))
  // The row with the focus stays, or the focus would be lost.
  const shown = $derived(rows.filter(({ top }, at) => at === activeRow || (top + side > scrollTop - SPARE_PIXELS && top < scrollTop + height + SPARE_PIXELS)))

  $effect(() => untrack(() => found.follow()))

  async function focus(index: number) {
    active = Math.max(0, Math.min(index, photos.length - 1))
    await tick()
    gallery?.querySelector<HTMLElement>('[tabindex="0"]')?.focus()
  }

  function onkeydown(event: KeyboardEvent, entry: Entry) {
    const column = active - (rows[activeRow]?.from ?? 0)
    const inRow = (row?: Row) => (row ? Math.min(row.from + column, row.to - 1) : active)
    const to = { ArrowLeft: active - 1, ArrowRight: active + 1, ArrowUp: inRow(rows[activeRow - 1]), ArrowDown: inRow(rows[activeRow + 1]), Home: 0, End: Infinity }[event.key]
    if (to === undefined) return void pressed(event, [entry])
    event.preventDefault()
    void focus(to)
  }
</script>

<Page title={t('nav_photos')}>
  {#snippet actions()}{#if photos.length > 0}<p class="soft">{t(found.more ? 'photos_some' : 'entries', { count: photos.length })}</p>{/if}{/snippet}
  {#if found.error}<Notice>{inWords(found.error)}</Notice>{/if}
  {#if photos.length > 0}
    <div class="gallery" bind:this={gallery} bind:clientWidth={width} bind:clientHeight={height} onscroll={(event) => (scrollTop = event.currentTarget.scrollTop)}>
      <div class="all" style:height="{(rows.at(-1)?.top ?? 0) + side}px">
        {#each width > 0 ? shown : [] as { top, from, to, heading } (from)}
          <div class="row" style:top="{top}px">
            {#if heading}<h2>{heading}</h2>{/if}
            {#each photos.slice(from, to) as entry, offset (entry.id)}
              {const index = $derived(from + offset)}
              <button
                type="button"
                style:width="{side}px"
                style:height="{side}px"
                tabindex={index === Math.min(active, photos.length - 1) ? 0 : -1}
                aria-label={harmless(entry.name)}
                title={harmless(entry.name)}
                onfocus={() => (active = index)}
                onclick={() => open(entry, photos)}
                onkeydown={(event) => onkeydown(event, entry)}
                oncontextmenu={(event) => (event.preventDefault(), (active = index), (menu = { entry, x: event.clientX, y: event.clientY }))}
              >
                <Picture addresses={picturesOf(entry)}><span class="name"><Icon name={iconOf(entry)} size={28} />{harmless(entry.name)}</span></Picture>
                {#if iconOf(entry) === 'media'}<span class="film"><Icon name="play" size={14} /></span>{/if}
              </button>
            {/each}
          </div>
        {/each}
      </div>
    </div>
  {:else if !found.error}
    <div class="none soft">
      {#if !found.loading}<Icon name="image" size={40} />{/if}
      <p role="status">{t(found.loading ? 'loading' : 'photos_none')}</p>
    </div>
  {/if}
</Page>
{#if menu}<ContextMenu items={menuOf([menu.entry], photos)} x={menu.x} y={menu.y} close={() => ((menu = null), void focus(active))} />{/if}

<style>
  .gallery {
    flex: 1;
    min-height: 0;
    overflow: hidden auto;
    scrollbar-gutter: stable;
  }
  .all {
    position: relative;
  }
  .row {
    position: absolute;
    display: flex;
    width: 100%;
  }
  h2 {
    position: absolute;
    bottom: 100%;
    padding: var(--gap-2) 2px;
    font-size: var(--text-large);
  }
  button {
    position: relative;
    flex: none;
    padding: 0;
    overflow: hidden;
    background: var(--surface-sunken) padding-box;
    border: 2px solid transparent;
    border-radius: var(--radius);
    outline-offset: -2px;
  }
  button :global(img) {
    display: block;
    width: 100%;
    height: 100%;
    object-fit: cover;
  }
  button:hover :global(img) {
    filter: brightness(0.9);
  }
  .name,
  .none {
    display: grid;
    place-content: center;
    justify-items: center;
    gap: var(--gap-2);
    padding: var(--gap-2);
    text-align: center;
  }
  .name,
  .soft {
    color: var(--ink-soft);
  }
  .name {
    font-size: var(--text-small);
    overflow-wrap: anywhere;
  }
  .none {
    flex: 1;
  }
  .film {
    position: absolute;
    inset-block-start: var(--gap-1);
    inset-inline-end: var(--gap-1);
    display: flex;
    padding: var(--gap-1);
    color: white;
    background: rgb(0 0 0 / 0.6);
    border-radius: 50%;
  }
  .film :global(path) {
    fill: currentColor;
  }
</style>
