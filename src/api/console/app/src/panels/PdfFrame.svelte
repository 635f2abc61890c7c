<!-- Shows a PDF in the browser's own viewer. Responses of the API are sandboxed, and viewers do not run in a sandbox.
     So the content is loaded into a blob, whose type ensures that it is only shown as a PDF. -->
<script lang="ts">
  import { inWords } from '../words/errors'
  import { t } from '../words/words'

  const { address, name }: { address: string; name: string } = $props()
  let source = $state('')
  let failure = $state.raw<unknown>(null)

  $effect(() => {
    const left = new AbortController()
    let made = ''
    fetch(address, { signal: left.signal })
      .then((response) => (response.ok ? response.arrayBuffer() : Promise.reject(new Error(String(response.status)))))
      .then((content) => (source = made = URL.createObjectURL(new Blob([content], { type: 'application/pdf' }))))
      .catch((error: unknown) => left.signal.aborted || (failure = error))
    return () => {
      left.abort()
      URL.revokeObjectURL(made)
    }
  })
</script>

{#if source}
  <iframe src={source} title={name}></iframe>
{:else if failure}
  <p role="alert">{inWords(failure)}</p>
{:else}
  <p>{t('loading')}</p>
{/if}

<style>
  iframe {
    display: block;
    width: 100%;
    height: 100%;
    border: 0;
  }
  p {
    padding: var(--gap-4);
  }
</style>
