<!-- A QR code. It is dark on light in every theme, as cameras expect. -->
<script lang="ts">
  import { encode } from 'uqr'

  const { text, label }: { text: string; label: string } = $props()
  /** Width of the light margin in modules, as the standard requires. */
  const QUIET = 4
  const code = $derived(encode(text, { ecc: 'M', border: QUIET }))
  const dark = $derived(code.data.flatMap((row, y) => row.flatMap((isDark, x) => (isDark ? `M${x} ${y}h1v1h-1z` : []))).join(''))
</script>

<svg viewBox="0 0 {code.size} {code.size}" role="img" aria-label={label}><path d={dark} /></svg>

<style>
  svg {
    width: min(100%, 15rem);
    background: #fff;
    shape-rendering: crispEdges;
  }
</style>
