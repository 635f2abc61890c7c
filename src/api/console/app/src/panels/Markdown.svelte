<!-- Renders Markdown with elements of this page. HTML in it is shown as text, and nothing is loaded for it. -->
<script lang="ts">
  import { lexer, type MarkedToken, type Token } from 'marked'

  const { text }: { text: string } = $props()
  /** Headings begin at level 3, because the dialog around them has level 2. */
  const LEVELS_ABOVE = 2
  const CHARACTERS: Record<string, string> = { amp: '&', lt: '<', gt: '>', quot: '"', nbsp: '\u00a0' }
  const plain = (text: string) => text.replace(/&(\w+);/g, (written, name: string) => CHARACTERS[name] ?? written)
  const isAddress = (href: string) => /^(https?:|mailto:)/i.test(href)
</script>

{#snippet shown(tokens: Token[] = [])}
  {#each tokens as MarkedToken[] as token, index (index)}
    {#if token.type === 'heading'}
      <svelte:element this={`h${Math.min(token.depth + LEVELS_ABOVE, 6)}`}>{@render shown(token.tokens)}</svelte:element>
    {:else if token.type === 'paragraph'}
      <p>{@render shown(token.tokens)}</p>
    {:else if token.type === 'blockquote' || token.type === 'strong' || token.type === 'em' || token.type === 'del'}
      <svelte:element this={token.type}>{@render shown(token.tokens)}</svelte:element>
    {:else if token.type === 'list'}
      <svelte:element this={token.ordered ? 'ol' : 'ul'} start={token.start || undefined}>
        {#each token.items as item, index (index)}<li class={{ task: item.task }}>{@render shown(item.tokens)}</li>{/each}
      </svelte:element>
    {:else if token.type === 'checkbox'}
      {token.checked ? '☑' : '☐'}{' '}
    {:else if token.type === 'table'}
      <table>
        <thead><tr>{#each token.header as cell, index (index)}<th>{@render shown(cell.tokens)}</th>{/each}</tr></thead>
        <tbody>
          {#each token.rows as row, index (index)}
            <tr>{#each row as cell, index (index)}<td>{@render shown(cell.tokens)}</td>{/each}</tr>
          {/each}
        </tbody>
      </table>
    {:else if token.type === 'code'}
      <!-- svelte-ignore a11y_no_noninteractive_tabindex -->
      <pre tabindex="0"><code>{token.text}</code></pre>
    {:else if token.type === 'codespan'}
      <code>{token.text}</code>
    {:else if token.type === 'link' && isAddress(token.href)}
      <a href={token.href} target="_blank" rel="noreferrer">{@render shown(token.tokens)}</a>
    {:else if token.type === 'br'}
      <br />
    {:else if token.type === 'hr'}
      <hr />
    {:else if 'tokens' in token && token.tokens}
      {@render shown(token.tokens)}
    {:else if 'text' in token}
      {plain(token.text)}
    {/if}
  {/each}
{/snippet}

<article>{@render shown(lexer(text))}</article>

<style>
  article {
    display: flow-root;
    max-width: 46rem;
    margin: 0 auto;
    padding: var(--gap-4);
    overflow-wrap: anywhere;
  }
  article :global(:is(h3, h4, h5, h6, p, ul, ol, pre, blockquote, table, hr)) {
    margin-block: var(--gap-3);
  }
  article :global(h3) {
    font-size: var(--text-title);
  }
  article :global(h4) {
    font-size: var(--text-large);
  }
  article :global(:is(ul, ol)) {
    padding-inline-start: var(--gap-5);
    list-style: revert;
  }
  .task {
    list-style: none;
  }
  article :global(blockquote) {
    margin-inline: 0;
    padding-inline-start: var(--gap-4);
    color: var(--ink-soft);
    border-inline-start: 3px solid var(--line-strong);
  }
  code {
    font: var(--text-small) var(--font-mono);
  }
  pre {
    padding: var(--gap-3);
    overflow-x: auto;
    background: var(--surface-sunken);
    border-radius: var(--radius);
  }
  th,
  td {
    padding: var(--gap-1) var(--gap-3);
    text-align: start;
    border: 1px solid var(--line);
  }
  table {
    border-collapse: collapse;
  }
</style>
