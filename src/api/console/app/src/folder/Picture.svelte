<!-- The first of some pictures that can be loaded. The children stand in until then, and if there is none. -->
<script lang="ts">
  import type { Snippet } from 'svelte'
  import { inTurn } from './pictures'

  /** One that `isUrgent` does not wait for the pictures of a list. */
  type Props = { addresses: string[]; alt?: string; isUrgent?: boolean; children?: Snippet }
  const { addresses, alt = '', isUrgent = false, children }: Props = $props()
  let failed = $state.raw<string[]>([])
  let begun = $state('')
  let loaded = $state('')
  const address = $derived(addresses.find((address) => !failed.includes(address)))

  $effect(() => {
    const wanted = address
    if (!wanted || wanted === loaded) return
    if (!isUrgent) return inTurn(() => (begun = wanted))
    begun = wanted
  })

  /** Browsers go on loading the picture of a removed element. */
  const stopped = (image: HTMLImageElement) => () => image.removeAttribute('src')
</script>

{#if address && address === begun}
  <img src={address} {alt} draggable="false" hidden={address !== loaded} onload={() => (loaded = begun)} onerror={() => (failed = [...failed, begun])} {@attach stopped} />
{/if}
{#if !address || address !== loaded}{@render children?.()}{/if}
