<!-- Shows a text file as text, never as markup of the page. The component for Markdown is loaded on demand. -->
<script lang="ts">
  import { inWords } from '../words/errors'
  import { t } from '../words/words'
  import { decoded } from './decode'

  const { address, isMarkdown }: { address: string; isMarkdown: boolean } = $props()
  const SHOWN_BYTES = 512 * 1024

  const text = $derived(read(address))

  async function read(from: string): Promise<{ text: string; cut: boolean }> {
    const response = await fetch(from, { headers: { Range: `bytes=0-${SHOWN_BYTES - 1}` } })
    // Range requests for an empty file are answered with 416.
    if (response.status === 416) return { text: '', cut: false }
    if (!response.ok) throw new Error(String(response.status))
    const content = new Uint8Array(await response.arrayBuffer())
    const total = Number(/\/(\d+)$/.exec(response.headers.get('Content-Range') ?? '')?.[1] ?? 0)
    const cut = total > SHOWN_BYTES
    return { text: decoded(content, cut).text, cut }
  }
</script>

{#await text}
  <p>{t('loading')}</p>
{:then shown}
  {#if isMarkdown}
    {#await import('./Markdown.svelte') then { default: Markdown }}<Markdown text={shown.text} />{/await}
  {:else}
    <!-- svelte-ignore a11y_no_noninteractive_tabindex -->
    <pre tabindex="0">{shown.text}</pre>
  {/if}
  {#if shown.cut}<p>{t('preview_long')}</p>{/if}
{:catch error}
  <p role="alert">{inWords(error)}</p>
{/await}

<style>
  pre {
    margin: 0;
    padding: var(--gap-4);
    font: var(--text-small) / 1.6 var(--font-mono);
    white-space: pre-wrap;
    overflow-wrap: anywhere;
    min-height: 100%;
  }
  p {
    padding: var(--gap-4);
    color: var(--ink-soft);
  }
</style>
