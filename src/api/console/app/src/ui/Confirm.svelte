<!-- Asks before an action, runs it, and stays open with the reason if it fails. -->
<script module lang="ts">
  export interface Question {
    title: string
    text: string
    /** The text of the button. Without `run`, the dialog only explains why the action is not possible. */
    action: string
    danger?: boolean
    run?: () => Promise<unknown>
  }
</script>

<script lang="ts">
  import { inWords } from '../words/errors'
  import { t } from '../words/words'
  import Button from './Button.svelte'
  import Dialog from './Dialog.svelte'
  import Notice from './Notice.svelte'

  const { question, close }: { question: Question; close: () => void } = $props()
  let busy = $state(false)
  let problem = $state('')

  async function confirm() {
    if (busy) return
    busy = true
    problem = ''
    try {
      await question.run?.()
      close()
    } catch (error) {
      problem = inWords(error)
    }
    busy = false
  }
</script>

<Dialog title={question.title} {close}>
  <p>{question.text}</p>
  {#if problem}<Notice>{problem}</Notice>{/if}
  <div>
    <Button onclick={close}>{t('cancel')}</Button>
    {#if question.run}<Button weight="main" danger={question.danger} aria-disabled={busy} onclick={confirm}>{busy ? t('working') : question.action}</Button>{/if}
  </div>
</Dialog>

<style>
  p {
    overflow-wrap: anywhere;
  }
  div {
    display: flex;
    justify-content: flex-end;
    gap: var(--gap-2);
  }
</style>
