<!-- Shows a picture, a video or a sound with the browser's own elements, or says that the browser cannot. -->
<script lang="ts">
  import { harmless, t } from '../words/words'

  const { kind, address, name }: { kind: 'image' | 'video' | 'audio'; address: string; name: string } = $props()
  let hasFailed = $state(false)
  const onerror = () => (hasFailed = true)
</script>

{#if hasFailed}
  <p role="status">{t('preview_failed')}</p>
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
    max-height: 66dvh;
  }
  :global(.zoomed) img {
    max-width: none;
    max-height: none;
  }
  p {
    padding: var(--gap-4);
    text-align: center;
  }
</style>
