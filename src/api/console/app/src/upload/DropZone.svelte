<!-- Uploads files that are dropped or pasted in the window to the shown folder, unless a folder's row takes them. -->
<script lang="ts">
  import Icon from '../ui/Icon.svelte'
  import { t } from '../words/words'
  import type { Door } from './door'
  import { isTyping } from './dropped'
  import { receive } from './receive'

  /** Without a `door`, the files go to the user's drive, or to the link that is open. */
  const { folder, name, door }: { folder: string; name: string; door?: Door } = $props()
  let over = $state(false)

  const hasFiles = (data: DataTransfer | null): data is DataTransfer => data?.types.includes('Files') ?? false

  function ondragover(event: DragEvent) {
    over = !event.defaultPrevented && hasFiles(event.dataTransfer)
    if (over) event.preventDefault()
  }

  function ondrop(event: DragEvent) {
    over = false
    if (event.defaultPrevented || !hasFiles(event.dataTransfer)) return
    event.preventDefault()
    receive(folder, event.dataTransfer, door)
  }

  function onpaste(event: ClipboardEvent) {
    if (isTyping(event) || !hasFiles(event.clipboardData)) return
    event.preventDefault()
    receive(folder, event.clipboardData, door)
  }
</script>

<svelte:window {ondragover} {ondrop} {onpaste} ondragleave={(event) => event.relatedTarget === null && (over = false)} />

{#if over}
  <div class="frame">
    <p><Icon name="upload" />{t('drop_here', { folder: name })}</p>
  </div>
{/if}

<style>
  /* The rows stay visible, because files can be dropped on them, too. */
  .frame {
    position: fixed;
    inset: var(--gap-2);
    z-index: 15;
    display: grid;
    place-content: end center;
    padding: var(--gap-5);
    border: 3px dashed var(--clay);
    border-radius: var(--radius-large);
    pointer-events: none;
  }
  p {
    display: flex;
    align-items: center;
    gap: var(--gap-2);
    padding: var(--gap-3) var(--gap-5);
    font-weight: 600;
    color: var(--on-clay);
    background: var(--clay);
    border-radius: 2rem;
  }
</style>
