<!-- Renders the dialog that is open. -->
<script lang="ts">
  import { thumbnailAddress } from '../api/files'
  import { dialogs } from '../app/dialogs.svelte'
  import { toasts } from '../app/toasts.svelte'
  import * as actions from '../folder/actions'
  import { office } from '../folder/office.svelte'
  import Conflict from '../upload/Conflict.svelte'
  import FilesFromApps from '../upload/FilesFromApps.svelte'
  import { t } from '../words/words'
  import FolderPicker from './FolderPicker.svelte'
  import Keys from './Keys.svelte'
  import NameDialog from './NameDialog.svelte'
  import Preview from './Preview.svelte'
  import Rewind from './Rewind.svelte'
  import Share from './Share.svelte'
  import Versions from './Versions.svelte'

  const open = $derived(dialogs.open)
  const close = dialogs.close

  function unloaded(error: unknown): undefined {
    close()
    toasts.failed(error)
  }
</script>

{#if open?.is === 'new folder'}
  <NameDialog title={t('new_folder')} label={t('new_folder_name')} {close} submit={(name) => void actions.createFolder(open.folder, name)} />
{:else if open?.is === 'rename'}
  {@const { entry } = open}
  <NameDialog title={t('rename_title', { name: entry.name })} label={t('rename_name')} name={entry.name} {close} submit={(name) => void actions.rename(entry, name)} />
{:else if open?.is === 'move' || open?.is === 'copy'}
  <FolderPicker entries={open.entries} copying={open.is === 'copy'} {close} />
{:else if open?.is === 'share'}
  <Share entry={open.entry} {close} />
{:else if open?.is === 'versions'}
  <Versions entry={open.entry} {close} />
{:else if open?.is === 'preview'}
  <Preview entry={open.entry} among={open.among} {close} editorOf={actions.editorOf} officeOf={(file) => office.opener(file)} thumbnailOf={thumbnailAddress} />
{:else if open?.is === 'edit'}
  {@const { entry } = open}
  {#await import('./Editor.svelte').catch(unloaded) then loaded}{#if loaded}<loaded.default {entry} {close} />{/if}{/await}
{:else if open?.is === 'rewind'}
  <Rewind folder={open.folder} {close} />
{:else if open?.is === 'activity'}
  {@const { folder } = open}
  {#await import('./Activity.svelte').catch(unloaded) then loaded}{#if loaded}<loaded.default {folder} {close} />{/if}{/await}
{:else if open?.is === 'keys'}
  <Keys {close} />
{/if}
<Conflict />
<FilesFromApps />
