<!-- Offers of folders, and the progress of transfers and large copies. The page stays usable meanwhile. -->
<script lang="ts">
  import { untrack } from 'svelte'
  import { homeOf } from '../api/place'
  import * as api from '../api/transfers'
  import { asked, repeat } from '../app/asked.svelte'
  import { jobs } from '../app/jobs.svelte'
  import { attempt } from '../folder/actions'
  import { shared } from '../folder/shared.svelte'
  import Button from '../ui/Button.svelte'
  import Meter from '../ui/Meter.svelte'
  import { bytes, t } from '../words/words'

  const { user }: { user: string } = $props()
  const BUSY_MS = 700
  const IDLE_MS = 30_000
  const KEY = `onggi.transfers.${untrack(() => user)}`
  const transfers = asked(api.list)
  const copies = asked(allCopies)
  /** The transfers whose end the user has read. */
  let closed = $state.raw(remembered())

  const isRunning = ({ state }: api.Transfer) => ['copying', 'switching', 'stopping'].includes(state)
  const isNews = ({ state, incoming }: api.Transfer) => state !== 'cancelled' && !(state === 'declined' && incoming)
  const shown = $derived((transfers.value ?? []).filter((transfer) => isNews(transfer) && !closed.includes(transfer.id)))
  const transfersMs = $derived(shown.some(isRunning) ? BUSY_MS : IDLE_MS)
  const copiesMs = $derived(jobs.copying.length > 0 || copies.value?.length ? BUSY_MS : IDLE_MS)

  $effect(() => {
    void jobs.given
    return repeat(transfersMs, transfers.ask)
  })
  $effect(() => repeat(copiesMs, copies.ask))

  /** Those in the user's drive, and in the spaces in which this page copies. Other shared folders take no large copy. */
  async function allCopies(): Promise<api.Copy[]> {
    const homes = new Set(['', ...jobs.copying.filter((to) => shared.isInSpace(to)).map(homeOf)])
    return (await Promise.all([...homes].map(api.copies))).flat()
  }

  function remembered(): string[] {
    try {
      return localStorage.getItem(KEY)?.split(' ') ?? []
    } catch {
      return []
    }
  }

  function close(id: string) {
    closed = [id, ...closed.filter((old) => transfers.value?.some((transfer) => transfer.id === old))]
    try {
      localStorage.setItem(KEY, closed.join(' '))
    } catch {
      // Without storage, it is shown again after a reload.
    }
  }

  async function answer(verb: api.Answer, id: string) {
    await attempt(() => api.answer(verb, id))
    await transfers.ask()
  }

  function textOf({ state, reason, incoming, name, from, from_title, to, to_title, files, bytes: size }: api.Transfer): string {
    const holes = { name, from: from_title || from, to: to_title || to, files, size: bytes(size) }
    if (state === 'offered') return t(incoming ? 'transfer_offer' : 'transfer_offered', holes)
    if (state === 'done') return t(incoming ? 'transfer_received' : 'transfer_given', holes)
    if (state === 'declined' || state === 'stopping') return t(`transfer_${state}`, holes)
    if (state === 'failed') return `${t('transfer_failed', holes)} ${t(`transfer_why_${reason ?? 'other'}`)}`
    return t('transfer_running', holes)
  }
</script>

<div class="jobs" aria-live="polite">
  {#each jobs.crossing as { id, text, done, all } (id)}
    <div class="job" data-job="crossing">
      <div class="words">
        <p>{text}</p>
        {#if all > 1}<div aria-live="off"><Meter label={text} part={done} whole={all} /><small>{t('copy_progress', { done, all })}</small></div>{/if}
      </div>
    </div>
  {/each}
  {#each copies.value ?? [] as { id, to, entries, entries_done } (id)}
    {const text = $derived(t('copy_running', { name: to.slice(to.lastIndexOf('/') + 1) }))}
    <div class="job" data-job="copy">
      <div class="words">
        <p>{text}</p>
        <div aria-live="off">
          <Meter label={text} part={entries_done} whole={entries} />
          <small>{t('copy_progress', { done: entries_done, all: entries })}</small>
        </div>
      </div>
    </div>
  {/each}
  {#each shown as transfer (transfer.id)}
    {const { id, state, incoming } = $derived(transfer)}
    {const text = $derived(textOf(transfer))}
    <div class={['job', { bad: state === 'failed' }]} data-job={state}>
      <div class="words">
        <p>{text}</p>
        {#if state === 'copying' || state === 'switching'}
          <div aria-live="off">
            <Meter label={text} part={transfer.bytes_done} whole={transfer.bytes} />
            <small>{t('transfer_progress', { done: transfer.files_done, all: transfer.files })}</small>
          </div>
        {/if}
      </div>
      {#if state === 'offered' && incoming}
        <div class="answers">
          <Button weight="main" onclick={() => answer('accept', id)}>{t('transfer_accept')}</Button>
          <Button onclick={() => answer('decline', id)}>{t('transfer_decline')}</Button>
        </div>
      {:else if state === 'offered' || state === 'copying'}
        <Button onclick={() => answer('cancel', id)}>{t('transfer_cancel')}</Button>
      {:else if !isRunning(transfer)}
        <Button weight="quiet" onclick={() => close(id)}>{t('close')}</Button>
      {/if}
    </div>
  {/each}
</div>

<style>
  .jobs {
    flex: none;
    max-height: 40vh;
    overflow-y: auto;
  }
  .job {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: var(--gap-2);
    margin-bottom: var(--gap-2);
    padding: var(--gap-2) var(--gap-4);
    background: var(--surface);
    border: 1px solid var(--line);
    border-inline-start: 4px solid var(--clay);
    border-radius: var(--radius);
  }
  .bad {
    border-inline-start-color: var(--danger);
  }
  .answers {
    display: flex;
    gap: var(--gap-2);
  }
  .words {
    flex: 1 1 16rem;
    overflow-wrap: anywhere;
  }
</style>
