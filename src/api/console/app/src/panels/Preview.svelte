<!-- Shows a file in the whole window. The arrow keys go through the files around it, and so do swipes on a picture.
     Content never becomes part of the page: images and media have their own elements, PDFs a frame, text stays text. -->
<script lang="ts">
  import type { Snippet } from 'svelte'
  import { detector, type Detect, type FileText } from '../api/contents'
  import * as files from '../api/files'
  import type { Entry, FileEntry } from '../api/types'
  import type { Item } from '../folder/EntryMenu.svelte'
  import FileIcon from '../folder/FileIcon.svelte'
  import { isHtml, isTable, kindOf, mayBeText } from '../folder/kind'
  import { previewsOf, thumbnails, type ThumbnailOf } from '../folder/pictures'
  import Button from '../ui/Button.svelte'
  import Dialog from '../ui/Dialog.svelte'
  import Icon from '../ui/Icon.svelte'
  import IconButton from '../ui/IconButton.svelte'
  import { bytes, t } from '../words/words'
  import Media from './Media.svelte'
  import PdfFrame from './PdfFrame.svelte'
  import TextView from './TextView.svelte'

  interface Props {
    entry: FileEntry
    among: Entry[]
    close: () => void
    addressOf?: (path: string, inline: boolean) => string
    thumbnailOf?: ThumbnailOf
    /** Called with the file that is shown instead. */
    stepped?: (file: FileEntry) => void
    /** Returns what can be done with a file, besides downloading it. */
    itemsOf?: (file: FileEntry) => Item[]
    /** Returns how to open a file in the office editor, if that knows its type. */
    officeOf?: (file: FileEntry) => (() => void) | undefined
    /** Asks how the search reads a file. Only the files of drives have this. */
    textOf?: (file: FileEntry) => Promise<FileText | undefined>
    detect?: Detect
    /** A panel beside the file. In a narrow window it takes the file's place. */
    beside?: Snippet<[FileEntry]>
  }
  const { entry, among, close, stepped, itemsOf, officeOf, textOf, detect = detector(), beside, thumbnailOf, addressOf = (path, inline) => files.contentAddress(path, { inline }) }: Props = $props()

  const list = $derived(among.filter((other) => other.type === 'file'))
  let shown = $derived(entry)
  let zoomed = $state(false)
  const index = $derived(list.findIndex((other) => other.id === shown.id))
  const kind = $derived(kindOf(shown))
  const inOffice = $derived(officeOf?.(shown))
  // The revision only makes the browser load a changed file again.
  const address = $derived(`${addressOf(shown.path, true)}#${shown.rev}`)
  const stills = $derived(thumbnailOf ? thumbnails(shown, thumbnailOf, 'large') : [])
  const serverText = $derived(textOf && (() => textOf(shown)))
  /** What the contents are of a file whose name tells nothing. */
  let detected = $state.raw<{ address: string; form?: 'text' | 'mail' | 'html' }>()
  const detectedForm = $derived(detected?.address === address ? detected.form : undefined)
  const isDetecting = $derived(textOf !== undefined && !inOffice && mayBeText(shown) && detected?.address !== address)

  $effect(() => {
    if (!isDetecting) return
    const asked = address
    let isWanted = true
    void serverText?.().then((answer) => {
      const format = answer?.format
      if (isWanted) detected = { address: asked, form: format === 'plain' ? 'text' : format === 'mail' || format === 'html' ? format : undefined }
    })
    return () => (isWanted = false)
  })

  function step(by: number) {
    const next = index < 0 ? undefined : list[index + by]
    if (!next) return
    shown = next
    zoomed = false
    stepped?.(next)
  }

  const SWIPE_PIXELS = 60
  let touched: Touch | undefined

  function swiped({ changedTouches: [end] }: TouchEvent) {
    const isMagnified = zoomed || (visualViewport?.scale ?? 1) > 1.05
    if (!touched || !end || isMagnified) return
    const [across, down] = [end.clientX - touched.clientX, end.clientY - touched.clientY]
    if (Math.abs(across) > Math.max(SWIPE_PIXELS, Math.abs(down))) step(across < 0 ? 1 : -1)
  }

  function key(event: KeyboardEvent) {
    if (event.altKey || event.metaKey || (event.target as Element).matches('video, audio, select, [data-scrolls], .beside *')) return
    // The focus must not leave the dialog with the text that has it.
    if (['ArrowLeft', 'ArrowRight'].includes(event.key) && (event.target as Element).closest('.stage')) (event.currentTarget as HTMLElement).focus()
    if (event.key === 'ArrowLeft') step(-1)
    if (event.key === 'ArrowRight') step(1)
  }
</script>

<Dialog title={shown.name} {close} {key} full>
  <div class="tools">
    {#if index >= 0 && list.length > 1}
      <div class="steps">
        <IconButton icon="left" label={t('preview_previous')} aria-disabled={index === 0} onclick={() => step(-1)} />
        <span>{t('preview_place', { at: index + 1, count: list.length })}</span>
        <IconButton icon="right" label={t('preview_next')} aria-disabled={index === list.length - 1} onclick={() => step(1)} />
      </div>
    {/if}
    <div class="actions">
      {#each itemsOf?.(shown) ?? [] as { word, icon, run } (word)}<Button weight="quiet" onclick={run}><Icon name={icon} size={18} />{t(word)}</Button>{/each}
      <a href={addressOf(shown.path, false)} download={shown.name} title={bytes(shown.size)}><Icon name="download" size={18} />{t('download')}</a>
    </div>
  </div>
  <div class={['stage', (kind !== 'pdf' || navigator.pdfViewerEnabled) && kind, detectedForm && 'text', { zoomed, aside: beside }]}>
    {#key address}
      {#if kind === 'image'}
        <button type="button" class="zoom" onclick={() => (zoomed = !zoomed)} ontouchstart={({ touches }) => (touched = touches.length === 1 ? touches[0] : undefined)} ontouchend={swiped}>
          <Media {kind} addresses={previewsOf(shown, address, thumbnailOf, zoomed)} name={shown.name} why={thumbnailOf && /hei[cf]/.test(shown.mime_type) ? 'preview_no_heic' : undefined} />
        </button>
      {:else if kind === 'video' || kind === 'audio'}
        <Media {kind} addresses={[address]} {stills} name={shown.name} />
      {:else if kind === 'pdf' && !navigator.pdfViewerEnabled}
        <!-- Many phones have no viewer. -->
        <Media kind="image" addresses={[]} {stills} name={shown.name} />
      {:else if kind === 'pdf'}
        <PdfFrame {address} name={shown.name} />
      {:else if kind === 'text' || kind === 'markdown'}
        <TextView {address} {detect} {serverText} form={isTable(shown) ? 'table' : textOf && isHtml(shown) ? 'html' : kind} />
      {:else if detectedForm}
        <TextView {address} {detect} {serverText} form={detectedForm} />
      {:else if isDetecting}
        <p>{t('loading')}</p>
      {:else}
        <div class="none">
          <FileIcon entry={shown} size={72} />
          <p>{bytes(shown.size)}</p>
          {#if inOffice}<Button weight="main" onclick={inOffice}>{t('office_open')}</Button>{:else}<p>{t('preview_none')}</p>{/if}
        </div>
      {/if}
    {/key}
  </div>
  {#if beside}<div class="beside">{@render beside(shown)}</div>{/if}
</Dialog>

<style>
  .tools,
  .steps,
  .actions,
  a {
    display: flex;
    align-items: center;
  }
  .tools {
    gap: var(--gap-4);
    padding-inline-end: var(--gap-3);
  }
  .steps {
    font-size: var(--text-small);
    font-variant-numeric: tabular-nums;
    white-space: nowrap;
    color: var(--ink-soft);
  }
  .steps :global([aria-disabled='true']) {
    cursor: default;
    opacity: 0.4;
  }
  a {
    gap: var(--gap-2);
    min-height: var(--target);
    margin-inline-start: var(--gap-2);
    padding: 0 var(--gap-4);
    font-weight: 550;
    white-space: nowrap;
    color: var(--on-clay);
    text-decoration: none;
    background: var(--clay);
    border-radius: var(--radius);
  }
  .stage {
    container-type: size;
    display: grid;
    grid-area: 2 / 1 / 3 / -1;
    place-items: safe center;
    overflow: auto;
    background: var(--surface-sunken);
    border-top: 1px solid var(--line);
  }
  .aside {
    margin-inline-end: 24rem;
  }
  .beside {
    grid-area: 2 / 1 / 3 / -1;
    justify-self: end;
    width: 24rem;
    padding: var(--gap-4);
    overflow: auto;
    border-top: 1px solid var(--line);
    border-inline-start: 1px solid var(--line);
  }
  .zoom {
    display: grid;
    place-items: center;
    width: 100%;
    height: 100%;
    min-height: 0;
    padding: 0;
    background: none;
    border: 0;
    outline-offset: -2px;
    cursor: zoom-in;
  }
  .zoomed .zoom {
    width: auto;
    height: auto;
    cursor: zoom-out;
  }
  .text,
  .markdown,
  .pdf {
    display: block;
    place-items: normal;
  }
  .none {
    display: grid;
    justify-items: center;
    gap: var(--gap-2);
    padding: var(--gap-4);
    text-align: center;
    color: var(--ink-soft);
  }
  /* The actions go to the bottom, where a thumb reaches them. */
  @media (max-width: 56rem) {
    .aside {
      display: none;
    }
    .beside {
      width: 100%;
      border-inline-start: 0;
    }
    .tools {
      display: contents;
    }
    .actions {
      grid-area: 3 / 1 / 4 / -1;
      padding: var(--gap-1);
      border-top: 1px solid var(--line);
    }
    .actions > :global(:is(a, button)) {
      flex: 1;
      flex-direction: column;
      justify-content: center;
      gap: 0;
      margin: 0;
      padding: var(--gap-1);
      font-size: 0.75rem;
      color: var(--ink);
      background: none;
    }
  }
</style>
