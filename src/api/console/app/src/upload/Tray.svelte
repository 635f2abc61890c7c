<!-- The list of uploads, in the corner of every page. -->
<script lang="ts">
  import { attempt } from '../folder/actions'
  import { nameOf } from '../folder/path'
  import Button from '../ui/Button.svelte'
  import IconButton from '../ui/IconButton.svelte'
  import { bytes, harmless, span, t } from '../words/words'
  import { tray, type Upload } from './tray.svelte'

  const SHOWN_MAX = 200
  let folded = $state(false)
  const left = $derived(tray.speed > 0 ? span((tray.total - tray.sent) / tray.speed) : '')
  const hasRows = $derived(tray.uploads.length + tray.refused.length > 0)
  const hasFinished = $derived(tray.refused.length > 0 || tray.uploads.some(({ state }) => state === 'done' || state === 'skipped'))
  const title = $derived.by(() => {
    if (tray.active > 0) return t('tray_left', { count: tray.active })
    const count = (state: Upload['state']) => tray.uploads.filter((upload) => upload.state === state).length
    const failed = count('failed') + tray.refused.length
    if (failed > 0) return t('tray_some_failed', { count: failed })
    return count('paused') > 0 ? t('tray_some_paused', { count: count('paused') }) : t('tray_done')
  })
  // Uploads that need the user come first, finished ones last.
  const rank = { failed: 0, asking: 1, running: 2, paused: 3, waiting: 4, skipped: 5, done: 6 }
  const shown = $derived([...tray.uploads].sort((a, b) => rank[a.state] - rank[b.state]).slice(0, SHOWN_MAX))

  function stateOf(upload: Upload): string {
    const sizes = { sent: bytes(upload.sent), size: bytes(upload.file.size) }
    switch (upload.state) {
      case 'running':
        return t('tray_running', sizes)
      case 'paused':
        return t('tray_paused', sizes)
      case 'failed':
        return t('tray_failed', { problem: upload.problem })
      case 'done':
        return t('tray_state_done')
      default:
        return t(`tray_${upload.state}`)
    }
  }

  function onbeforeunload(event: BeforeUnloadEvent) {
    if (tray.active > 0) event.preventDefault()
  }
</script>

<svelte:window {onbeforeunload} />

{#if hasRows || tray.interrupted.length > 0}
  <section data-role="tray" aria-label={t('tray_title')}>
    <header>
      <div>
        <h2>{hasRows ? title : t('tray_title')}</h2>
        {#if tray.active > 0 && tray.isOffline}
          <p role="status">{t('tray_offline')}</p>
        {:else if tray.active > 0 && left}
          <p>{t('tray_speed', { speed: bytes(tray.speed), left })}</p>
        {/if}
      </div>
      <IconButton icon={folded ? 'up' : 'down'} label={t('tray_fold')} aria-expanded={!folded} onclick={() => (folded = !folded)} />
    </header>
    {#if tray.active > 0}<progress aria-label={t('tray_title')} max={tray.total || 1} value={tray.sent}></progress>{/if}
    <p class="only-read-aloud" role="status">{hasRows ? title : ''}</p>
    {#if !folded}
      <!-- svelte-ignore a11y_no_noninteractive_tabindex -->
      <ul tabindex="0" aria-label={t('tray_title')}>
        {#each tray.interrupted as kept (kept.session)}
          <li>
            <div class="words">
              <p class="name">{harmless(nameOf(kept.path))}</p>
              <p class="state">{t('tray_interrupted')}</p>
            </div>
            <IconButton icon="close" label={t('tray_cancel', { name: nameOf(kept.path) })} onclick={() => attempt(() => tray.dismiss(kept))} />
          </li>
        {/each}
        {#each tray.refused.slice(0, SHOWN_MAX) as refusal (refusal)}
          <li data-state="failed">
            <div class="words">
              <p class="name">{harmless(refusal.path)}</p>
              <p class="state">{t('tray_failed', { problem: refusal.problem })}</p>
            </div>
          </li>
        {/each}
        {#each shown as upload (upload)}
          {const name = $derived(harmless(nameOf(upload.path)))}
          <li data-state={upload.state}>
            <div class="words">
              <p class="name" title={upload.path}>{name}</p>
              <p class="state">{stateOf(upload)}</p>
              {#if upload.state === 'running' || upload.state === 'paused'}
                <progress aria-label={name} max={upload.file.size || 1} value={upload.sent}></progress>
              {/if}
            </div>
            {#if upload.state === 'running' || upload.state === 'waiting'}
              <IconButton icon="pause" label={t('tray_pause', { name })} onclick={() => tray.pause(upload)} />
            {:else if upload.state === 'paused'}
              <IconButton icon="play" label={t('tray_resume', { name })} onclick={() => tray.resume(upload)} />
            {:else if upload.state === 'failed'}
              <IconButton icon="retry" label={t('tray_retry', { name })} onclick={() => tray.resume(upload)} />
            {/if}
            {#if upload.state !== 'done'}
              <IconButton icon="close" label={t('tray_cancel', { name })} onclick={() => tray.cancel(upload)} />
            {/if}
          </li>
        {/each}
      </ul>
      {#if tray.active === 0 && hasFinished}<Button weight="quiet" onclick={() => tray.clear()}>{t('tray_clear')}</Button>{/if}
    {/if}
  </section>
{/if}

<style>
  section {
    position: fixed;
    inset-inline-end: var(--gap-4);
    bottom: var(--gap-4);
    z-index: 10;
    display: flex;
    flex-direction: column;
    width: min(24rem, calc(100vw - 2rem));
    max-height: min(28rem, 60dvh);
    background: var(--surface);
    border: 1px solid var(--line);
    border-radius: var(--radius-large);
    box-shadow: var(--shadow-high);
    overflow: hidden;
  }
  header {
    display: flex;
    align-items: center;
    justify-content: space-between;
    padding: var(--gap-2) var(--gap-2) var(--gap-2) var(--gap-4);
  }
  h2 {
    font: 600 var(--text) var(--font);
  }
  header p,
  .state {
    font-size: var(--text-small);
    color: var(--ink-soft);
  }
  ul {
    overflow-y: auto;
  }
  li {
    display: flex;
    align-items: center;
    padding: var(--gap-2) var(--gap-2) var(--gap-2) var(--gap-4);
    border-top: 1px solid var(--line);
  }
  .words {
    flex: 1;
    min-width: 0;
  }
  .name {
    overflow: hidden;
    text-overflow: ellipsis;
    white-space: nowrap;
  }
  [data-state='failed'] .state {
    color: var(--danger);
  }
  [data-state='done'] .state {
    color: var(--good);
  }
  progress {
    width: 100%;
    height: 6px;
    accent-color: var(--clay);
  }
  @media (max-width: 48rem) {
    section {
      bottom: 4.5rem;
    }
  }
</style>
