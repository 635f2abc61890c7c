<!-- A choice between a few values, with its label. -->
<script lang="ts" generics="T extends string | number">
  type Props = { label: string; value: T; options: readonly (readonly [value: T, text: string])[]; required?: boolean; onchange?: () => void }
  let { label, value = $bindable(), options, required, onchange }: Props = $props()
</script>

<label>
  {label}
  <select bind:value {required} {onchange}>
    {#each options as [option, text] (option)}<option value={option}>{text}</option>{/each}
  </select>
</label>

<style>
  label {
    display: grid;
    gap: var(--gap-1);
    font-size: var(--text-small);
    font-weight: 550;
    color: var(--ink-soft);
  }
  select {
    min-height: var(--target);
    padding: 0 var(--gap-2);
    font-size: 1rem;
    font-weight: 400;
    color: var(--ink);
    background: var(--surface);
    border: 1px solid var(--line-strong);
    border-radius: var(--radius);
  }
</style>
