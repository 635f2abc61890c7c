<!-- An icon. Screen readers ignore it, so the element around it needs a text. -->
<script lang="ts">
  import { icons, type IconName } from './icons'
  const { name, size = 20 }: { name: IconName; size?: number } = $props()
</script>

<svg viewBox="0 0 24 24" width={size} height={size} aria-hidden="true"><path d={icons[name]} /></svg>

<style>
  svg {
    flex: none;
    fill: none;
    stroke: currentColor;
    stroke-width: 1.75;
    stroke-linecap: round;
    stroke-linejoin: round;
  }
</style>
