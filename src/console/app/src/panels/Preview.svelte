<!-- Shows a file without leaving the folder. The arrow keys go through its files, and so do swipes on a picture.
     Content never becomes part of the page: images and media have their own elements, PDFs a frame, text stays text. -->
<script lang="ts">
  import * as files from '../api/files'
  import type { Entry, FileEntry } from '../api/types'
  import { kindOf } from '../folder/kind'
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
    /** Returns how to open the editor for a file, if it can be edited. */
    editorOf?: (file: FileEntry) => (() => void) | undefined
    /** Returns how to open a file in the office editor, if that knows its type. */
    officeOf?: (file: FileEntry) => (() => void) | undefined
  }
  const { entry, among, close, editorOf, officeOf, thumbnailOf, addressOf = (path, inline) => files.contentAddress(path, { inline }) }: Props = $props()

  const list = $derived(among.filter((other) => other.type === 'file'))
  // svelte-ignore state_referenced_locally
  let shown = $state.raw(entry)
  let zoomed = $state(false)
  const index = $derived(list.findIndex((other) => other.id === shown.id))
  const kind = $derived(kindOf(shown))
  const edit = $derived(editorOf?.(shown))
  const inOffice = $derived(officeOf?.(shown))
  const address = $derived(addressOf(shown.path, true))
  const stills = $derived(thumbnailOf ? thumbnails(shown, thumbnailOf, 'large') : [])

  function step(by: number) {
    const next = list[index + by]
    if (!next) return
    shown = next
    zoomed = false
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
    if (event.target instanceof HTMLMediaElement) return
    if (event.key === 'ArrowLeft') step(-1)
    if (event.key === 'ArrowRight') step(1)
  }
</script>

<Dialog title={shown.name} {close} {key} wide>
  <div class="preview">
    <div class={['stage', (kind !== 'pdf' || navigator.pdfViewerEnabled) && kind, { zoomed }]}>
      {#key shown.id}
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
          <TextView {address} isMarkdown={kind === 'markdown'} />
        {:else if inOffice}
          <Button weight="main" onclick={inOffice}>{t('office_open')}</Button>
        {:else}
          <p>{t('preview_none')}</p>
        {/if}
      {/key}
    </div>
    <div class="foot">
      <IconButton icon="left" label={t('preview_previous')} disabled={index <= 0} onclick={() => step(-1)} />
      <a href={addressOf(shown.path, false)} download={shown.name}><Icon name="download" size={18} />{t('download')} ({bytes(shown.size)})</a>
      {#if edit}<Button onclick={edit}><Icon name="pen" size={18} />{t('edit')}</Button>{/if}
      <IconButton icon="right" label={t('preview_next')} disabled={index < 0 || index >= list.length - 1} onclick={() => step(1)} />
    </div>
  </div>
</Dialog>

<style>
  .preview {
    display: grid;
    gap: var(--gap-3);
  }
  .stage {
    display: grid;
    place-items: center;
    height: 66dvh;
    overflow: auto;
    background: var(--surface-sunken);
    border-radius: var(--radius);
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
  .foot {
    display: flex;
    align-items: center;
    justify-content: space-between;
  }
  a {
    display: flex;
    align-items: center;
    gap: var(--gap-2);
    min-height: var(--target);
  }
</style>
