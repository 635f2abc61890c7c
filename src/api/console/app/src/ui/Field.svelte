<!-- A text field with its label and its error message. -->
<script lang="ts">
  import type { HTMLInputAttributes } from 'svelte/elements'

  type Props = HTMLInputAttributes & { label: string; value?: string; problem?: string; input?: HTMLInputElement }
  let { label, value = $bindable(''), problem = '', input = $bindable(), ...rest }: Props = $props()
  const id = $props.id()
</script>

<div class="field">
  <label for={id}>{label}</label>
  <input
    {...rest}
    {id}
    bind:value
    bind:this={input}
    aria-invalid={problem ? 'true' : undefined}
    aria-describedby={problem ? `${id}-problem` : undefined}
  />
  {#if problem}<p id="{id}-problem" class="problem">{problem}</p>{/if}
</div>

<style>
  .field {
    display: grid;
    gap: var(--gap-1);
  }
  label {
    font-size: var(--text-small);
    font-weight: 550;
    color: var(--ink-soft);
  }
  input {
    width: 100%;
    min-height: var(--target);
    padding: 0 var(--gap-3);
    background: var(--surface);
    border: 1px solid var(--line-strong);
    border-radius: var(--radius);
  }
  input[aria-invalid] {
    border-color: var(--danger);
  }
  .problem {
    font-size: var(--text-small);
    color: var(--danger);
  }
</style>
