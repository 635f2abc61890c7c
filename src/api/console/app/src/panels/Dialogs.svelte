<!-- Renders the dialog that is open. -->
<script lang="ts">
  import { dialogs } from '../app/dialogs.svelte'
  import { router } from '../app/route.svelte'
  import { toasts } from '../app/toasts.svelte'
  import * as actions from '../folder/actions'
  import { shared } from '../folder/shared.svelte'
  import Confirm from '../ui/Confirm.svelte'
  import Dialog from '../ui/Dialog.svelte'
  import Conflict from '../upload/Conflict.svelte'
  import FilesFromApps from '../upload/FilesFromApps.svelte'
  import { managing, t } from '../words/words'
  import Keys from './Keys.svelte'
  import MoveTo from './MoveTo.svelte'
  import NameDialog from './NameDialog.svelte'

  const open = $derived(dialogs.open)
  const close = dialogs.close

  function unloaded(error: unknown): undefined {
    close()
    toasts.failed(error)
  }
</script>

{#if router.previewed}
  {#await import('./DrivePreview.svelte').catch((error) => (router.closePreview(), unloaded(error))) then loaded}{#if loaded}<loaded.default path={router.previewed ?? ''} />{/if}{/await}
{/if}
{#if open?.is === 'new folder'}
  <NameDialog title={t('new_folder')} label={t('new_folder_name')} {close} submit={(name) => void actions.createFolder(open.folder, name)} />
{:else if open?.is === 'rename'}
  {const { entry } = $derived(open)}
  <NameDialog title={t('rename_title', { name: entry.name })} label={t('rename_name')} name={entry.name} {close} submit={(name) => void actions.rename(entry, name)} />
{:else if open?.is === 'move' || open?.is === 'copy'}
  <MoveTo entries={open.entries} copying={open.is === 'copy'} {close} />
{:else if open?.is === 'move across'}
  {const { entries, to } = $derived(open)}
  {const title = $derived(t('move_sure', { count: entries.length, name: entries[0]?.name ?? '', place: shared.title(to) }))}
  <Confirm question={{ title, text: actions.warningOf(entries, to), action: t('move_do'), run: async () => void actions.move(entries, to) }} {close} />
{:else if open?.is === 'share'}
  {const { entry } = $derived(open)}
  {#await managing(import('./Share.svelte')).catch(unloaded) then loaded}{#if loaded}<loaded.default {entry} {close} />{/if}{/await}
{:else if open?.is === 'versions'}
  {const { entry } = $derived(open)}
  {#await import('./Versions.svelte').catch(unloaded) then loaded}{#if loaded}<loaded.default {entry} {close} />{/if}{/await}
{:else if open?.is === 'edit'}
  {const { entry } = $derived(open)}
  {#await import('./Editor.svelte').catch(unloaded) then loaded}{#if loaded}<loaded.default {entry} {close} />{/if}{/await}
{:else if open?.is === 'comments'}
  {const { id, name } = $derived(open.entry)}
  {#await managing(import('./Comments.svelte')).catch(unloaded) then loaded}
    {#if loaded}<Dialog title={t('comments_of', { name })} {close} side><loaded.default of={id} /></Dialog>{/if}
  {/await}
{:else if open?.is === 'give'}
  {const { entry } = $derived(open)}
  {#await managing(import('./Give.svelte')).catch(unloaded) then loaded}{#if loaded}<loaded.default {entry} {close} />{/if}{/await}
{:else if open?.is === 'rewind'}
  {const { folder } = $derived(open)}
  {#await import('./Rewind.svelte').catch(unloaded) then loaded}{#if loaded}<loaded.default {folder} {close} />{/if}{/await}
{:else if open?.is === 'activity'}
  {const { folder } = $derived(open)}
  {#await import('./Activity.svelte').catch(unloaded) then loaded}{#if loaded}<loaded.default {folder} {close} />{/if}{/await}
{:else if open?.is === 'keys'}
  <Keys {close} />
{/if}
<Conflict />
<FilesFromApps />
