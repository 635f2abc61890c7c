<!-- Loads and shows the growth of an account, or of one of its buckets. -->
<script lang="ts">
  import type { Usage } from '../api/types'
  import { asked } from '../app/asked.svelte'
  import Growth from '../ui/Growth.svelte'
  import Waiting from '../ui/Waiting.svelte'

  const { load, bucket }: { load: () => Promise<Usage>; bucket?: string } = $props()
  const usage = asked(() => load())
</script>

<Waiting answer={usage} />
{#if usage.value}
  {const { days, bytes, buckets } = $derived(usage.value)}
  <Growth {days} sizes={bucket === undefined ? bytes : (buckets.find(({ name }) => name === bucket)?.bytes ?? days.map(() => 0))} />
{/if}
