<!-- A field for names of buckets, with buttons for known ones. Others can be typed, also those that do not exist yet. -->
<script lang="ts">
  import Field from '../ui/Field.svelte'
  import { namesIn } from './limits'

  type Props = { label: string; offered: string[]; problem: string; value: string; input?: HTMLInputElement }
  let { label, offered, problem, value = $bindable(), input = $bindable() }: Props = $props()

  const OFFERED_MAX = 10
  const names = $derived(namesIn(value))
  const toggle = (bucket: string) => (value = (names.includes(bucket) ? names.filter((name) => name !== bucket) : [...names, bucket]).join(', '))
</script>

<Field {label} autocomplete="off" autocapitalize="none" spellcheck={false} placeholder="photos, backups" {problem} bind:value bind:input />
{#if offered.length > 0}
  <p>
    {#each offered.slice(0, OFFERED_MAX) as bucket (bucket)}
      <button type="button" aria-pressed={names.includes(bucket)} onclick={() => toggle(bucket)}>{bucket}</button>
    {/each}
  </p>
{/if}

<style>
  p {
    display: flex;
    flex-wrap: wrap;
    gap: var(--gap-2);
  }
  button {
    min-height: var(--target-small);
    padding: 0 var(--gap-3);
    overflow-wrap: anywhere;
    color: var(--ink-soft);
    background: none;
    border: 1px solid var(--line-strong);
    border-radius: var(--radius);
  }
  button::before {
    content: '+ ';
  }
  button[aria-pressed='true']::before {
    content: '✓ ';
  }
  button[aria-pressed='true'] {
    color: var(--clay-strong);
    background: var(--clay-tint);
    border-color: var(--clay);
  }
</style>
