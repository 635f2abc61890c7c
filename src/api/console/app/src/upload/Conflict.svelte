<!-- Asks what to do if the name of an upload exists, for this file or for all. -->
<script lang="ts">
  import { nameOf } from '../folder/path'
  import Button from '../ui/Button.svelte'
  import Dialog from '../ui/Dialog.svelte'
  import { t } from '../words/words'
  import { tray, type Choice } from './tray.svelte'

  let forAll = $state(false)
  const asking = $derived(tray.asking)
  const answer = (choice: Choice) => tray.answer(choice, forAll)
</script>

{#if asking}
  <Dialog title={t('conflict_title', { name: nameOf(asking.path) })} close={() => answer('skip')}>
    <p>{t('conflict_text')}</p>
    <label><input type="checkbox" bind:checked={forAll} />{t('conflict_all')}</label>
    <div class="buttons">
      <Button weight="main" onclick={() => answer('replace')}>{t(asking.door.keepsVersions ? 'conflict_replace' : 'conflict_overwrite')}</Button>
      <Button onclick={() => answer('keep both')}>{t('conflict_both')}</Button>
      <Button onclick={() => answer('skip')}>{t('conflict_skip')}</Button>
    </div>
  </Dialog>
{/if}

<style>
  label {
    display: flex;
    align-items: center;
    gap: var(--gap-2);
    min-height: var(--target);
    accent-color: var(--clay);
  }
  .buttons {
    display: flex;
    flex-wrap: wrap;
    gap: var(--gap-2);
  }
</style>
