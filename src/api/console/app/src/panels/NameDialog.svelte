<!-- Asks for the name of a new folder, or for a new name of an entry or a space. -->
<script lang="ts">
  import Button from '../ui/Button.svelte'
  import Dialog from '../ui/Dialog.svelte'
  import Field from '../ui/Field.svelte'
  import { t } from '../words/words'

  type Props = { title: string; label: string; name?: string; note?: string; submit: (name: string) => void; close: () => void }
  const { title, label, name = '', note, submit, close }: Props = $props()

  // svelte-ignore state_referenced_locally
  let value = $state(name)
  let input = $state<HTMLInputElement>()

  // Select the name without its extension, because people usually keep the extension.
  $effect(() => {
    const dot = name.lastIndexOf('.')
    input?.focus()
    input?.setSelectionRange(0, dot > 0 ? dot : name.length)
  })

  function onsubmit(event: SubmitEvent) {
    event.preventDefault()
    if (value.trim() && value !== name) submit(value.trim())
    close()
  }
</script>

<Dialog {title} {close}>
  <form {onsubmit}>
    <Field {label} bind:value bind:input required autocomplete="off" spellcheck="false" />
    {#if note}<p>{note}</p>{/if}
    <div class="buttons">
      <Button onclick={close}>{t('cancel')}</Button>
      <Button type="submit" weight="main">{t('save')}</Button>
    </div>
  </form>
</Dialog>

<style>
  form {
    display: grid;
    gap: var(--gap-4);
  }
  .buttons {
    display: flex;
    justify-content: flex-end;
    gap: var(--gap-2);
  }
</style>
