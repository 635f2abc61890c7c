<!-- The keyboard shortcuts. -->
<script lang="ts">
  import Dialog from '../ui/Dialog.svelte'
  import { t } from '../words/words'
  const { close }: { close: () => void } = $props()
  const lines = ['keys_move', 'keys_select', 'keys_open', 'keys_edit', 'keys_clipboard', 'keys_search'] as const
</script>

<Dialog title={t('keys_title')} {close}>
  <ul>
    {#each lines as line (line)}<li>{t(line)}</li>{/each}
  </ul>
</Dialog>

<style>
  li {
    padding: var(--gap-2) 0;
    border-top: 1px solid var(--line);
  }
</style>
