<!-- A bar for a share of a whole: how full something is, or how far. -->
<script lang="ts">
  type Props = { label: string; part: number; whole: number; role?: 'meter' | 'progressbar'; bad?: boolean }
  const { label, part, whole, role = 'progressbar', bad = false }: Props = $props()
  const percent = $derived(whole > 0 ? Math.round(Math.min(1, Math.max(0, part / whole)) * 100) : 0)
</script>

<div {role} aria-label={label} aria-valuenow={percent} aria-valuemin="0" aria-valuemax="100"><span class={{ bad }} style:width="{percent}%"></span></div>

<style>
  div {
    height: 0.5rem;
    margin: var(--gap-1) 0;
    overflow: hidden;
    background: var(--line);
    border-radius: 0.25rem;
  }
  span {
    display: block;
    min-width: 2px;
    height: 100%;
    background: var(--clay);
  }
  .bad {
    background: var(--danger);
  }
</style>
