<!-- Says that an answer of the server has not come yet, or why it is missing or old. Otherwise shows nothing. -->
<script lang="ts">
  import { inWords } from '../words/errors'
  import { t } from '../words/words'
  import Button from './Button.svelte'
  import Notice from './Notice.svelte'

  const { answer }: { answer: { value: unknown; error: unknown; ask: () => unknown } } = $props()
</script>

{#if answer.error}
  <Notice>
    <p>{inWords(answer.error)} {answer.value === undefined ? '' : t('outdated')}</p>
    <Button onclick={answer.ask}>{t('try_again')}</Button>
  </Notice>
{:else if answer.value === undefined}
  <p role="status">{t('loading')}</p>
{/if}
