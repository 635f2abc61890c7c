<!-- Lines for a terminal or a program, with a button that copies them. -->
<script lang="ts">
  import { copyText } from '../app/toasts.svelte'
  import { t } from '../words/words'
  import Button from './Button.svelte'

  const { text }: { text: string } = $props()
</script>

<!-- svelte-ignore a11y_no_noninteractive_tabindex -->
<pre tabindex="0">{text}</pre>
<div><Button onclick={() => copyText(text)}>{t('copy_text')}</Button></div>

<style>
  pre {
    margin: 0;
    padding: var(--gap-3);
    overflow-x: auto;
    font: var(--text-small) / 1.6 var(--font-mono);
    background: var(--surface-sunken);
    border-radius: var(--radius);
  }
</style>
