<!-- Uploads files that are dropped or pasted in the window to the shown folder, unless a folder's row takes them. -->
<script lang="ts">
  import { toasts } from '../app/toasts.svelte'
  import Icon from '../ui/Icon.svelte'
  import { t } from '../words/words'
  import type { Door } from './door'
  import { isTyping } from './dropped'
  import { receive } from './receive'

  /** Without a `door`, the files go to the user's drive, or to the link that is open. */
  const { folder, name, door, isReadOnly = false }: { folder: string; name: string; door?: Door; isReadOnly?: boolean } = $props()
  let over = $state(false)

  const hasFiles = (data: DataTransfer | null): data is DataTransfer => data?.types.includes('Files') ?? false

  function take(data: DataTransfer) {
    if (isReadOnly) toasts.say(t('read_only'))
    else receive(folder, data, door)
  }

  function ondragover(event: DragEvent) {
    over = !event.defaultPrevented && hasFiles(event.dataTransfer)
    if (over) event.preventDefault()
  }

  function ondrop(event: DragEvent) {
    over = false
    if (event.defaultPrevented || !hasFiles(event.dataTransfer)) return
    event.preventDefault()
    take(event.dataTransfer)
  }

  function onpaste(event: ClipboardEvent) {
    if (isTyping(event) || !hasFiles(event.clipboardData)) return
    event.preventDefault()
    take(event.clipboardData)
  }
</script>

<svelte:window {ondragover} {ondrop} {onpaste} ondragleave={(event) => event.relatedTarget === null && (over = false)} />

{#if over}
  <div class="frame">
    <p>{#if isReadOnly}<Icon name="eye" />{t('read_only')}{:else}<Icon name="upload" />{t('drop_here', { folder: name })}{/if}</p>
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
