<!-- The cells of an entry in a grid: icon, name, marks, time and author of the last change, size, and its menu. -->
<script lang="ts">
  import type { Entry } from '../api/types'
  import { dialogs } from '../app/dialogs.svelte'
  import Icon from '../ui/Icon.svelte'
  import { bytes, harmless, shortDate, t } from '../words/words'
  import FileIcon from './FileIcon.svelte'
  import { kindOf } from './kind'
  import { modifiedOf, sizeOf } from './order'
  import Picture from './Picture.svelte'
  import ShareMarks from './ShareMarks.svelte'
  import type { Marks } from './sharing.svelte'
  import { stars } from './stars.svelte'

  interface Props {
    entry: Entry
    chosen: boolean
    place?: string
    marks?: Marks
    /** Shown instead of the time of the last change. */
    time?: string
    author?: string
    /** URLs of a picture that is shown instead of the icon. */
    pictures?: string[]
    name: (event: MouseEvent) => void
    tick: (event: MouseEvent) => void
    menu?: (event: MouseEvent) => void
  }
  const { entry, chosen, place, marks, time, author, pictures = [], name, tick, menu }: Props = $props()
  const modified = $derived(modifiedOf(entry))
  const when = $derived([time ?? (modified === null ? '' : shortDate(modified)), harmless(author ?? '')].filter(Boolean).join(' · '))
  const size = $derived(sizeOf(entry))
  const shown = $derived(harmless(entry.name))
  /** A long name is cut before its ending, which says what the file is. */
  const ending = $derived((entry.type === 'file' && /^.{16,}(\.\w{1,8})$/.exec(shown)?.[1]) || '')
</script>

<div role="gridcell" class="name">
  <span class={['icon', entry.type === 'file' && kindOf(entry)]}><Picture addresses={pictures}><FileIcon {entry} /></Picture></span>
  <button type="button" tabindex="-1" class="label" onclick={name}>
    <span class="stem">{shown.slice(0, shown.length - ending.length)}</span>{ending}{#if place}<small>{harmless(place)}</small>{/if}
  </button>
  <span class="marks">
    {#if stars.ids.has(entry.id)}<span class="star" role="img" aria-label={t('star_mark')}><Icon name="star" size={16} /></span>{/if}
    {#if entry.type === 'file' && entry.comments}
      {const text = $derived(t('mark_comments', { count: entry.comments }))}
      <button type="button" tabindex="-1" class="comments" aria-label={text} title={text} onclick={(event) => (event.stopPropagation(), (dialogs.open = { is: 'comments', entry }))}>
        <Icon name="comment" size={16} />{entry.comments}
      </button>
    {/if}
    {#if marks}<ShareMarks {...marks} />{/if}
  </span>
  <button type="button" tabindex="-1" class="tick" aria-label={t('select', { name: entry.name })} onclick={tick}>
    {#if chosen}<Icon name="check" size={14} />{/if}
  </button>
  {#if menu}<button type="button" tabindex="-1" class="menu" aria-haspopup="menu" aria-label={t('row_menu')} title={t('row_menu')} onclick={menu}><Icon name="more" size={18} /></button>{/if}
</div>
<div role="gridcell" class="modified" title={when} data-place={place && `${when && ' · '}${harmless(place)}`}>{when}</div>
<div role="gridcell" class="size">{size === null ? '' : bytes(size)}</div>

<style>
  .name {
    display: flex;
    align-items: center;
    gap: var(--gap-3);
    min-width: 0;
  }
  .icon {
    position: relative;
    display: grid;
    flex: none;
    place-items: center;
    width: 2rem;
    height: 2rem;
    color: var(--ink-soft);
  }
  .icon :global(img) {
    position: absolute;
    width: 100%;
    height: 100%;
    object-fit: cover;
    border: 1px solid var(--line);
    border-radius: 0.3rem;
  }
  .pdf :global(img) {
    object-position: top;
  }
  .star {
    display: flex;
    color: var(--warn);
  }
  .star :global(path) {
    fill: currentColor;
  }
  .marks {
    display: flex;
    flex: none;
    align-items: center;
    gap: var(--gap-1);
  }
  .comments,
  .menu {
    display: flex;
    align-items: center;
    justify-content: center;
    gap: 2px;
    min-height: 1.5rem;
    padding: 0 var(--gap-1);
    font-size: 0.75rem;
    color: var(--ink-soft);
    background: none;
    border: 0;
    border-radius: var(--radius);
  }
  .menu {
    position: absolute;
    inset-block: 0;
    inset-inline-end: 0;
    width: var(--target);
  }
  .comments:hover,
  .menu:hover {
    color: var(--clay-strong);
  }
  .label {
    display: flex;
    align-items: baseline;
    min-width: 0;
    padding: var(--gap-2) 0;
    overflow: hidden;
    text-align: start;
    white-space: nowrap;
    background: none;
    border: 0;
  }
  .stem,
  small {
    overflow: hidden;
    text-overflow: ellipsis;
  }
  .label:hover {
    text-decoration: underline;
    text-underline-offset: 3px;
  }
  small {
    flex-shrink: 100000;
    margin-inline-start: var(--gap-3);
    color: var(--ink-soft);
  }
  .tick {
    display: grid;
    place-items: center;
    position: relative;
    flex: none;
    order: -1;
    width: 1.5rem;
    height: 1.5rem;
    padding: 0;
    color: var(--on-clay);
    background: none;
    border: 1.5px solid var(--line-strong);
    border-radius: 0.375rem;
  }
  /* The clickable area is larger than the visible box. */
  .tick::after {
    position: absolute;
    inset: calc((1.5rem - var(--target)) / 2);
    content: '';
  }
  :global(.chosen) .tick {
    background: var(--clay);
    border-color: var(--clay);
  }
  :global(.cut) .name {
    opacity: 0.55;
  }
  .modified,
  .size {
    color: var(--ink-soft);
    font-size: var(--text-small);
    font-variant-numeric: tabular-nums;
  }
  .modified {
    overflow: hidden;
    text-overflow: ellipsis;
    white-space: nowrap;
  }
  .size {
    text-align: end;
  }
  /* The time and the place go below the name. */
  @media (max-width: 68rem) {
    small {
      display: none;
    }
    .modified::after {
      content: attr(data-place);
    }
    .modified {
      position: absolute;
      inset: auto auto 0.3rem 6rem;
      max-width: calc(100% - 9rem);
      font-size: 0.75rem;
    }
    :global(.row:not(.tile):has(.modified:is(:not(:empty), [data-place]))) :is(.label, .marks, .size) {
      padding-block: 0 1.1rem;
    }
  }

  /* Tiles show the picture, and below it the check box with the name. */
  :global(.tile) .name {
    display: grid;
    grid-template: minmax(0, 1fr) auto / auto minmax(0, 1fr) auto;
    height: 100%;
    gap: 0;
  }
  :global(.tile) .icon {
    grid-area: 1 / 1 / 2 / -1;
    width: 100%;
    height: 100%;
    background: var(--surface-sunken);
    border-radius: var(--radius);
  }
  :global(.tile) .icon :global(img) {
    border-radius: var(--radius);
  }
  :global(.tile) .video:has(:global(img:not([hidden])))::after {
    position: absolute;
    width: 2rem;
    height: 2.25rem;
    background: rgb(255 255 255 / 0.9);
    clip-path: polygon(10% 0, 100% 50%, 10% 100%);
    content: '';
  }
  :global(.tile) small {
    display: none;
  }
  :global(.tile) .icon :global(svg) {
    width: 3.5rem;
    height: 3.5rem;
  }
  :global(.tile) .icon :global(path) {
    stroke-width: 1;
  }
  :global(.tile) .label {
    margin-inline: var(--gap-2) var(--gap-1);
    font-size: var(--text-small);
  }
  :global(.tile) .tick::after {
    inset-inline-end: calc(-1 * var(--gap-2));
  }
  :global(.tile) .modified,
  :global(.tile) .size {
    display: none;
  }
</style>
