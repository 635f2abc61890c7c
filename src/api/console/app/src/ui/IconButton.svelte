<!-- A button with only an icon. Its label is also its tooltip. -->
<script lang="ts">
  import type { HTMLButtonAttributes } from 'svelte/elements'
  import Icon from './Icon.svelte'
  import type { IconName } from './icons'

  type Props = HTMLButtonAttributes & { icon: IconName; label: string }
  const { icon, label, ...rest }: Props = $props()
</script>

<button type="button" aria-label={label} title={label} {...rest}><Icon name={icon} /></button>

<style>
  button {
    display: inline-grid;
    place-items: center;
    flex: none;
    width: var(--target);
    height: var(--target);
    background: none;
    border: 0;
    border-radius: var(--radius);
    color: var(--ink-soft);
  }
  button:hover:not(:disabled) {
    background: var(--surface-hover);
    color: var(--ink);
  }
</style>
