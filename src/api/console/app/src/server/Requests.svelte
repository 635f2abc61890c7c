<!-- The requests of all machines: the last slow or failed ones, or all as they happen. The newest are first. -->
<script lang="ts">
  import * as api from '../api/cluster'
  import { ApiError } from '../api/http'
  import { Asked, repeat } from '../app/asked.svelte'
  import Button from '../ui/Button.svelte'
  import Field from '../ui/Field.svelte'
  import Icon from '../ui/Icon.svelte'
  import Waiting from '../ui/Waiting.svelte'
  import { t } from '../words/words'
  import RequestRow from './RequestRow.svelte'

  const SHOWN_MAX = 200
  /** Requests that are kept for another filter, besides those that are shown. */
  const KEPT_MAX = 2000
  const NOTABLE_MS = 5000
  const LIVE_MS = 1000
  let isLive = $state(false)
  let isPaused = $state(false)
  let filter = $state('')
  let errorsOnly = $state(false)
  let missed = $state(0)
  let cursor: string | undefined
  let traced: api.Request[] = []
  let following = Promise.resolve(traced)

  const notable = new Asked(async () => (await api.notableRequests()).reverse())
  // One call after the other, because two with the same cursor would return the same requests.
  const live = new Asked(() => (following = following.then(follow, follow)))
  const list = $derived(isLive ? live : notable)
  $effect(() => (isPaused ? undefined : repeat(isLive ? LIVE_MS : NOTABLE_MS, list.ask)))

  async function follow(): Promise<api.Request[]> {
    const page = await api.trace(cursor).catch((error: unknown) => {
      // The cursor was refused, so the next call starts a new trace.
      if (error instanceof ApiError && !error.passing) cursor = undefined
      throw error
    })
    cursor = page.next
    missed += page.missed
    const others = page.requests.filter(({ path, status }) => path !== api.REQUESTS || status >= 400)
    let matches = 0
    traced = [...others.reverse(), ...traced].filter((request, index) => (isFound(request) && ++matches <= SHOWN_MAX) || index < KEPT_MAX)
    return traced
  }

  const wanted = $derived(filter.toLowerCase().split(/\s+/).filter(Boolean))

  function isFound({ method, path, operation, status, error_code, user, access_key, client, request_id, api }: api.Request): boolean {
    if (errorsOnly && status < 400) return false
    const text = [method, path, operation, status, error_code, user, access_key, client, request_id, api].join(' ').toLowerCase()
    return wanted.every((word) => text.includes(word))
  }

  const found = $derived(list.value?.filter(isFound) ?? [])
  /** An id alone may repeat, and rows need a key that stays, so that an opened one stays open. */
  const shown = $derived(new Map(found.slice(0, SHOWN_MAX).map((request) => [`${request.host} ${request.time_ms} ${request.request_id}`, request])))

  function choose(live: boolean) {
    isLive = live
    isPaused = false
  }
</script>

<div class="bar">
  <div class="modes" role="group" aria-label={t('server_tab_requests')}>
    <Button aria-pressed={!isLive} onclick={() => choose(false)}>{t('requests_notable')}</Button>
    <Button aria-pressed={isLive} onclick={() => choose(true)}>{t('requests_live')}</Button>
  </div>
  <Button onclick={() => (isPaused = !isPaused)}><Icon name={isPaused ? 'play' : 'pause'} size={18} />{t(isPaused ? 'requests_resume' : 'requests_pause')}</Button>
  <Field label={t('requests_filter')} type="search" autocapitalize="none" spellcheck={false} bind:value={filter} />
  <label><input type="checkbox" bind:checked={errorsOnly} />{t('requests_errors')}</label>
</div>
<p class="note" role="status">{t(isPaused ? 'requests_paused' : isLive ? 'requests_live_text' : 'requests_notable_text')}</p>
<Waiting answer={list} />
{#if isLive && missed > 0}<p class="note">{t('requests_missed', { count: missed })}</p>{/if}
{#if list.value}
  <ul>
    {#each shown as [key, request] (key)}
      <RequestRow {request} />
    {:else}
      <li>{t(list.value.length > 0 ? 'requests_not_found' : isLive ? 'requests_waiting' : 'requests_none')}</li>
    {/each}
  </ul>
  {#if found.length > SHOWN_MAX}<p class="note">{t('requests_newest', { count: SHOWN_MAX })}</p>{/if}
{/if}

<style>
  .bar {
    display: flex;
    flex-wrap: wrap;
    align-items: end;
    gap: var(--gap-3);
    max-width: 72rem;
  }
  .bar :global(.field) {
    flex: 1 1 13rem;
  }
  .modes {
    display: flex;
    gap: var(--gap-1);
  }
  .modes :global([aria-pressed='true']) {
    color: var(--clay-strong);
    background: var(--clay-tint);
    border-color: var(--clay);
  }
  label {
    display: flex;
    align-items: center;
    gap: var(--gap-2);
    min-height: var(--target);
    accent-color: var(--clay);
  }
  .note {
    font-size: var(--text-small);
    color: var(--ink-soft);
  }
  ul {
    max-width: 72rem;
    background: var(--surface);
    border: 1px solid var(--line);
    border-radius: var(--radius-large);
  }
  li {
    padding: var(--gap-4);
  }
</style>
