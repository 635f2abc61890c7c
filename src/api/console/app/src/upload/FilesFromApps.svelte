<!-- Files that another app, or a website, shared with this one. They are uploaded only if the user agrees. -->
<script lang="ts">
  import { attempt } from '../folder/actions'
  import Button from '../ui/Button.svelte'
  import Dialog from '../ui/Dialog.svelte'
  import { bytes, t } from '../words/words'
  import { foundInPicker } from './dropped'
  import { sharedByApps } from './shared'
  import { tray } from './tray.svelte'

  let files = $state.raw<File[]>([])
  void attempt(async () => (files = await sharedByApps()))

  const close = () => (files = [])

  function upload() {
    void tray.add('', foundInPicker(files))
    close()
  }
</script>

{#if files.length > 0}
  <Dialog title={t('given_title', { count: files.length })} {close}>
    <p>{t('given_text')}</p>
    <ul>
      {#each files as file (file)}<li>{file.name} · {bytes(file.size)}</li>{/each}
    </ul>
    <div class="buttons">
      <Button weight="main" onclick={upload}>{t('given_upload')}</Button>
      <Button onclick={close}>{t('given_discard')}</Button>
    </div>
  </Dialog>
{/if}

<style>
  li {
    overflow-wrap: anywhere;
  }
  .buttons {
    display: flex;
    flex-wrap: wrap;
    gap: var(--gap-2);
  }
</style>
