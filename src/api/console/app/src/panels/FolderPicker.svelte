<!-- Asks for the destination folder of a move or a copy. -->
<script lang="ts">
  import * as files from '../api/files'
  import { homeOf } from '../api/place'
  import type { Entry } from '../api/types'
  import * as actions from '../folder/actions'
  import { sorted } from '../folder/order'
  import { isWithin, parentOf } from '../folder/path'
  import { shared } from '../folder/shared.svelte'
  import Button from '../ui/Button.svelte'
  import Dialog from '../ui/Dialog.svelte'
  import Icon from '../ui/Icon.svelte'
  import IconButton from '../ui/IconButton.svelte'
  import { inWords } from '../words/errors'
  import { t } from '../words/words'

  const { entries, copying, close }: { entries: Entry[]; copying: boolean; close: () => void } = $props()

  // svelte-ignore state_referenced_locally
  let at = $state(parentOf(entries[0]?.path ?? ''))
  let folders = $derived(foldersOf(at))
  const barred = (path: string) => !copying && entries.some((entry) => entry.type === 'folder' && isWithin(path, entry.path))

  async function foldersOf(path: string): Promise<Entry[]> {
    const found: Entry[] = []
    let page = await files.list(path)
    for (;;) {
      for (const entry of page.entries) if (entry.type === 'folder') found.push(entry)
      if (!page.has_more) return sorted(found, { by: 'name', down: false })
      page = await files.listMore(page.cursor)
    }
  }

  function done() {
    void (copying ? actions.copy(entries, at) : actions.move(entries, at))
    close()
  }
</script>

<Dialog title={t(copying ? 'copy_title' : 'move_title', { count: entries.length })} {close}>
  <div class="where">
    <IconButton icon="left" label={t('folder_up')} disabled={at === homeOf(at)} onclick={() => (at = parentOf(at))} />
    <strong>{shared.title(at)}</strong>
  </div>
  <ul>
    {#await folders}
      <li class="note">{t('loading')}</li>
    {:then list}
      {#each list as entry (entry.id)}
        <li>
          <button type="button" disabled={barred(entry.path)} onclick={() => (at = entry.path)}><Icon name="folder" />{entry.name}</button>
        </li>
      {:else}
        <li class="note">{t('no_folders')}</li>
      {/each}
    {:catch error}
      <li class="note" role="alert">{inWords(error)}</li>
    {/await}
  </ul>
  <div class="buttons">
    <Button onclick={close}>{t('cancel')}</Button>
    <Button weight="main" disabled={barred(at)} onclick={done}>{t(copying ? 'copy_here' : 'move_here')}</Button>
  </div>
</Dialog>

<style>
  .where,
  .buttons {
    display: flex;
    align-items: center;
    gap: var(--gap-2);
  }
  .buttons {
    justify-content: flex-end;
  }
  ul {
    height: 16rem;
    overflow-y: auto;
    border: 1px solid var(--line);
    border-radius: var(--radius);
  }
  li button {
    display: flex;
    align-items: center;
    gap: var(--gap-3);
    width: 100%;
    min-height: var(--target);
    padding: 0 var(--gap-3);
    text-align: start;
    background: none;
    border: 0;
  }
  li button:hover:not(:disabled) {
    background: var(--surface-hover);
  }
  .note {
    padding: var(--gap-4);
    color: var(--ink-soft);
  }
</style>
