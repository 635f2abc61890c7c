<!-- A dialog over the page, or at its side. The browser keeps the focus inside, and restores it afterwards. -->
<script lang="ts">
  import type { Snippet } from 'svelte'
  import IconButton from './IconButton.svelte'
  import { harmless, t } from '../words/words'

  /** One that is `full` fills the window, and its children place themselves in its grid. One in the `corner` is a menu. */
  type Props = { title: string; close: () => void; key?: (event: KeyboardEvent) => void; side?: boolean; wide?: boolean; full?: boolean; corner?: boolean; children: Snippet }
  const { title, close, key, side = false, wide = false, full = false, corner = false, children }: Props = $props()
  const id = $props.id()

  const opened = (dialog: HTMLDialogElement) => {
    dialog.showModal()
    return () => dialog.close()
  }
</script>

<dialog
  {@attach opened}
  class={{ side, wide, full, corner }}
  aria-labelledby={id}
  onclick={(event) => event.target === event.currentTarget && close()}
  oncancel={(event) => {
    event.preventDefault()
    close()
  }}
  onkeydown={(event) => {
    event.stopPropagation()
    key?.(event)
    if (event.key !== 'Escape' || event.isComposing) return
    // Left to the browser, a repeated Escape closes a dialog that still has a question, and those below it.
    event.preventDefault()
    close()
  }}
>
  <div class="inside">
    <header>
      <h2 {id}>{harmless(title)}</h2>
      <IconButton icon="close" label={t('close')} onclick={close} />
    </header>
    {@render children()}
  </div>
</dialog>

<style>
  dialog {
    width: min(30rem, calc(100vw - 2rem));
    max-height: calc(100dvh - 2rem);
    padding: 0;
    color: var(--ink);
    background: var(--surface);
    border: 1px solid var(--line);
    border-radius: var(--radius-large);
    box-shadow: var(--shadow-high);
  }
  dialog::backdrop {
    background: var(--backdrop);
  }
  .wide {
    width: min(64rem, calc(100vw - 2rem));
  }
  .side {
    width: min(26rem, 100vw);
    height: 100dvh;
    max-height: none;
    margin-block: 0;
    margin-inline: auto 0;
    border-width: 0;
    border-inline-start-width: 1px;
    border-radius: 0;
  }
  .inside {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    gap: var(--gap-4);
    padding: var(--gap-4) var(--gap-5) var(--gap-5);
  }
  header {
    display: flex;
    align-items: center;
    justify-content: space-between;
    gap: var(--gap-2);
  }
  h2 {
    font-size: var(--text-large);
    overflow-wrap: anywhere;
  }
  .full {
    width: 100vw;
    max-width: none;
    height: 100dvh;
    max-height: none;
    border: 0;
    border-radius: 0;
  }
  .full > .inside {
    grid-template: auto minmax(0, 1fr) auto / minmax(0, 1fr) auto;
    gap: 0;
    height: 100%;
    padding: 0;
  }
  .full > .inside > header {
    flex-direction: row-reverse;
    justify-content: flex-end;
    padding: var(--gap-2);
  }
  .full > .inside > header h2 {
    overflow: hidden;
    text-overflow: ellipsis;
    white-space: nowrap;
  }
  @media (width > 40rem) {
    .corner {
      width: 22rem;
      max-height: calc(100dvh - 4.5rem);
      margin: 3.5rem var(--gap-4) auto auto;
    }
    .corner::backdrop {
      background: none;
    }
  }
  @media (max-width: 40rem) {
    dialog:not(.side, .full) {
      width: 100vw;
      max-width: 100vw;
      margin: auto 0 0;
      border-radius: var(--radius-large) var(--radius-large) 0 0;
    }
  }
</style>
