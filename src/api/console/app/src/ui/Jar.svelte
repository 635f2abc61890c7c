<!-- The logo of the product, a jar. -->
<script lang="ts">
  const { size = 32 }: { size?: number } = $props()
</script>

<svg viewBox="0 0 32 32" width={size} height={size} aria-hidden="true">
  <path class="body" d="M10 6h12l-1 3c5 2 7 6 7 10 0 5-3 8-6 10H10c-3-2-6-5-6-10 0-4 2-8 7-10z" />
  <path class="lid" d="M9 3h14a1.500 1.500 0 0 1 0 4H9a1.500 1.500 0 0 1 0-4z" />
  <path class="wave" d="M7 16c3 2 6-2 9 0s6-2 9 0" />
</svg>

<style>
  svg {
    flex: none;
  }
  .body {
    fill: #a2492c;
  }
  .lid {
    fill: #7c3520;
  }
  .wave {
    fill: none;
    stroke: #e9b99f;
    stroke-width: 1.6;
    stroke-linecap: round;
  }
</style>
