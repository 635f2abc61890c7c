<!-- Shows a picture, a video or a sound with the browser's own elements, or says that the browser cannot. -->
<script lang="ts">
  import Picture from '../folder/Picture.svelte'
  import { harmless, t, type Word } from '../words/words'

  /** The `addresses` are tried in order. If none works, one of the `stills` shows at least something of the file. */
  type Props = { kind: 'image' | 'video' | 'audio'; addresses: string[]; stills?: string[]; name: string; why?: Word }
  const { kind, addresses, stills = [], name, why = 'preview_failed' }: Props = $props()
  let failed = $state.raw<(string | undefined)[]>([])
  const address = $derived(addresses.find((address) => !failed.includes(address)))
  const onerror = () => (failed = [...failed, address])
</script>

{#if !address}
  <div><Picture addresses={stills} isUrgent /><p role="status">{t(why)}</p></div>
{:else if kind === 'image'}
  <img src={address} alt={harmless(name)} {onerror} />
{:else if kind === 'video'}
  <!-- Without a codec for the picture, browsers play the sound in a black box, and report no error. -->
  <!-- svelte-ignore a11y_media_has_caption -->
  <video src={address} controls {onerror} onloadeddata={(event) => event.currentTarget.videoWidth === 0 && onerror()}></video>
{:else}
  <audio src={address} controls {onerror}></audio>
{/if}

<style>
  img,
  video {
    max-width: 100%;
    max-height: 100cqh;
  }
  :global(.zoomed) img {
    max-width: none;
    max-height: none;
  }
  div {
    display: grid;
    justify-items: center;
  }
  div :global(img) {
    max-width: 100%;
    max-height: 75cqh;
  }
  p {
    padding: var(--gap-4);
    text-align: center;
  }
</style>
