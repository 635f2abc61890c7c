<!-- A button in one of three weights: the main action, another action, or text only. -->
<script lang="ts">
  import type { Snippet } from 'svelte'
  import type { HTMLButtonAttributes } from 'svelte/elements'

  type Props = HTMLButtonAttributes & { weight?: 'main' | 'other' | 'quiet'; danger?: boolean; children: Snippet }
  const { weight = 'other', danger = false, type = 'button', children, ...rest }: Props = $props()
</script>

<button {type} {...rest} class={[weight, { danger }]}>{@render children()}</button>

<style>
  button {
    display: inline-flex;
    align-items: center;
    justify-content: center;
    gap: var(--gap-2);
    min-height: var(--target);
    padding: 0 var(--gap-4);
    border: 1px solid transparent;
    border-radius: var(--radius);
    font-weight: 550;
    white-space: nowrap;
    transition: background var(--quick);
  }
  .main {
    background: var(--clay);
    color: var(--on-clay);
  }
  .main:hover:not(:disabled) {
    background: var(--clay-strong);
  }
  .other {
    background: var(--surface);
    border-color: var(--line);
  }
  .quiet {
    background: none;
  }
  .other:hover:not(:disabled),
  .quiet:hover:not(:disabled) {
    background: var(--surface-hover);
  }
  .danger:not(.main) {
    color: var(--danger);
  }
  .danger.main {
    background: var(--danger);
    color: var(--surface);
  }
</style>
