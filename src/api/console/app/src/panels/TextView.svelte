<!-- Shows a text file as text, Markdown or a table, never as markup of the page. The last two are loaded on demand.
     Mail and HTML can be shown as the server reads them. -->
<script lang="ts">
  import { untrack } from 'svelte'
  import type { Detect, FileText } from '../api/contents'
  import { ApiError, errorOf } from '../api/http'
  import Button from '../ui/Button.svelte'
  import { inWords } from '../words/errors'
  import { t } from '../words/words'
  import { decoded, decodedAs, type Encoding } from './decode'
  import EncodingChoice from './EncodingChoice.svelte'

  interface Props {
    address: string
    form: 'text' | 'markdown' | 'table' | 'mail' | 'html'
    detect: Detect
    /** Asks how the search reads the file. */
    serverText?: () => Promise<FileText | undefined>
  }
  const { address, form, detect, serverText }: Props = $props()
  const SHOWN_BYTES = 512 * 1024
  let chosen = $state<Encoding>()
  let isPlain = $state(untrack(() => form === 'html'))

  async function read(from: string) {
    const response = await fetch(from, { headers: { Range: `bytes=0-${SHOWN_BYTES - 1}` } }).catch(() => Promise.reject(new ApiError(0, 'offline', '')))
    // Range requests for an empty file are answered with 416.
    if (!response.ok && response.status !== 416) throw errorOf(response.status, await response.text())
    const sent = new Uint8Array(response.ok ? await response.arrayBuffer() : [])
    // Links with a download limit ignore the range.
    const isCut = Number(/\/(\d+)$/.exec(response.headers.get('Content-Range') ?? '')?.[1] ?? sent.length) > SHOWN_BYTES
    const content = sent.slice(0, SHOWN_BYTES)
    return { content, isCut, found: await decoded(content, detect, isCut) }
  }
</script>

{#snippet failed(error: unknown)}<p role="alert">{inWords(error)}</p>{/snippet}

{#await read(address)}
  <p>{t('loading')}</p>
{:then { content, isCut, found }}
  {const { text, encoding, isIntact, isGuess } = $derived(chosen ? decodedAs(content, chosen, isCut) : found)}
  <div class="view">
    <!-- svelte-ignore a11y_no_noninteractive_tabindex -->
    <div class="text" tabindex="0" data-scrolls={form === 'table' && !isPlain ? 'across' : undefined}>
      {#if form === 'table' && !isPlain}
        {#await import('./TableView.svelte') then { default: TableView }}<TableView {text} {isCut} />{:catch error}{@render failed(error)}{/await}
      {:else if (form === 'mail' || form === 'html') && !isPlain}
        {#await serverText?.()}
          <p>{t('loading')}</p>
        {:then answer}
          <pre>{answer?.text ?? text}</pre>
          {#if answer?.has_more ?? isCut}<p>{t('preview_long')}</p>{/if}
        {/await}
      {:else}
        {#if form === 'markdown' && !isPlain}
          {#await import('./Markdown.svelte') then { default: Markdown }}<Markdown {text} />{:catch error}{@render failed(error)}{/await}
        {:else}
          <pre>{text}</pre>
        {/if}
        {#if isCut}<p>{t('preview_long')}</p>{/if}
      {/if}
    </div>
    <div class="bar">
      <span role="status">{!isIntact ? t('encoding_damaged') : isGuess ? t('encoding_guessed') : ''}</span>
      {#if form !== 'text'}<Button weight="quiet" onclick={() => (isPlain = !isPlain)}>{t(isPlain ? `preview_as_${form}` : 'preview_as_text')}</Button>{/if}
      <EncodingChoice {encoding} choose={(wanted) => (chosen = wanted)} />
    </div>
  </div>
{:catch error}
  {@render failed(error)}
{/await}

<style>
  .view {
    display: grid;
    grid-template: minmax(0, 1fr) auto / minmax(0, 1fr);
    height: 100%;
    background: var(--surface);
  }
  .text {
    overflow: auto;
    outline-offset: -2px;
  }
  .bar {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    justify-content: flex-end;
    gap: var(--gap-1) var(--gap-2);
    padding: var(--gap-1) var(--gap-3);
    font-size: var(--text-small);
    background: var(--paper);
    border-top: 1px solid var(--line);
  }
  .bar :global(button) {
    min-height: var(--target-small);
    padding: 0 var(--gap-2);
  }
  span {
    flex: 1 1 auto;
    color: var(--warn);
  }
  pre {
    max-width: 64rem;
    margin: 0 auto;
    padding: var(--gap-5) var(--gap-4);
    font: 0.875rem / 1.6 var(--font-mono);
    white-space: pre-wrap;
    overflow-wrap: anywhere;
  }
  p {
    padding: var(--gap-4);
    text-align: center;
    color: var(--ink-soft);
  }
</style>
