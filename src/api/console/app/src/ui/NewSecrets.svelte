<!-- New secrets, which the server shows only once. -->
<script lang="ts">
  import { copyText } from '../app/toasts.svelte'
  import { t } from '../words/words'
  import IconButton from './IconButton.svelte'

  const { text, secrets }: { text: string; secrets: [name: string, secret: string][] } = $props()
</script>

<div role="status" {@attach (element) => element.scrollIntoView({ block: 'nearest' })}>
  <p>{text}</p>
  <dl>
    {#each secrets as [name, secret] (name)}
      <dt>{name}</dt>
      <dd><code>{secret}</code><IconButton icon="copy" label={t('copy_what', { name })} onclick={() => copyText(secret)} /></dd>
    {/each}
  </dl>
</div>

<style>
  div {
    display: grid;
    gap: var(--gap-2);
    padding: var(--gap-3);
    /* Above and below it, bars may cover the page. */
    scroll-margin: 5rem;
    background: var(--good-tint);
    border-radius: var(--radius);
  }
  dl {
    display: grid;
    grid-template-columns: auto minmax(0, 1fr);
    gap: 0 var(--gap-3);
  }
  dt {
    align-self: center;
  }
  dd {
    display: flex;
    align-items: center;
    justify-content: space-between;
  }
  code {
    font-family: var(--font-mono);
    overflow-wrap: anywhere;
    user-select: all;
  }
  @media (max-width: 40rem) {
    dl {
      grid-template-columns: minmax(0, 1fr);
    }
  }
</style>
