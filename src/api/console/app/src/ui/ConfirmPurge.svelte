<!-- Asks for confirmation before something is deleted permanently. -->
<script lang="ts">
  import Button from './Button.svelte'
  import Dialog from './Dialog.svelte'
  import { t } from '../words/words'

  const { title, close, purge }: { title: string; close: () => void; purge: () => void } = $props()
</script>

<Dialog {title} {close}>
  <p>{t('purge_sure')}</p>
  <div>
    <Button onclick={close}>{t('cancel')}</Button>
    <Button weight="main" danger onclick={purge}>{t('purge')}</Button>
  </div>
</Dialog>

<style>
  div {
    display: flex;
    justify-content: flex-end;
    gap: var(--gap-2);
  }
</style>
