<!-- The source of a bucket with the progress of its copy, or the form with which an administrator sets one. -->
<script lang="ts">
  import { untrack } from 'svelte'
  import { ApiError } from '../api/http'
  import * as api from '../api/remotes'
  import { asked, repeat } from '../app/asked.svelte'
  import { attempt } from '../folder/actions'
  import Button from '../ui/Button.svelte'
  import Choice from '../ui/Choice.svelte'
  import Confirm, { type Question } from '../ui/Confirm.svelte'
  import Meter from '../ui/Meter.svelte'
  import Notice from '../ui/Notice.svelte'
  import ShortForm from '../ui/ShortForm.svelte'
  import Waiting from '../ui/Waiting.svelte'
  import { bytes, t } from '../words/words'
  import Summary from './Summary.svelte'

  /** `changed` says that the bucket has got more files. */
  const { bucket, remotes, changed }: { bucket: string; remotes: api.Remote[]; changed: () => unknown } = $props()
  const LOOK_MS = 2000
  const found = asked(async () => (await api.sources()).find((source) => source.bucket === bucket) ?? null)
  const source = $derived(found.value)
  const hasSource = $derived(Boolean(source))
  $effect(() => (hasSource ? repeat(LOOK_MS, found.ask) : undefined))
  const copied = $derived(source?.objects_done ?? 0)
  $effect(() => void (copied > 0 && untrack(changed)))
  /** Whether the server could not end the source, as when that does not answer. */
  let wasRefused = $state(false)
  let chosen = $state('')
  let question = $state.raw<Question | null>(null)

  const set = (remote: string, paused: boolean) => attempt(() => api.setSource(bucket, { remote, paused }).then(found.ask))

  function stateOf({ remote: name, state, paused }: api.Source): string {
    if (state === 'complete' || state === 'last_pass' || state === 'ending') return t(`now_source_${state}`, { name })
    return t(paused ? 'now_source_paused' : 'now_source', { name })
  }

  function end({ remote: name, state }: api.Source) {
    const isEarly = state !== 'complete'
    async function run() {
      try {
        await api.endSource(bucket, isEarly ? 'force' : undefined)
      } catch (error) {
        wasRefused = error instanceof ApiError && error.status === 409
        throw error
      } finally {
        await found.ask()
      }
    }
    question = { title: t('source_end_of', { name }), text: t(isEarly ? 'source_end_early' : 'source_end_text'), action: t('source_end'), danger: isEarly, run }
  }

  function endUnchecked({ remote: name }: api.Source) {
    const run = () => api.endSource(bucket, 'lose_late_writes').then(found.ask)
    question = { title: t('source_end_of', { name }), text: t('source_end_unchecked_text'), action: t('source_end'), danger: true, run }
  }
</script>

<Waiting answer={found} />
{#if source}
  {const { objects_done: done, objects_total: count, bytes_done, bytes_total } = $derived(source)}
  <Summary now={stateOf(source)} text={t('source_text')} />
  <Meter label={t('source_title')} part={bytes_total > 0 ? bytes_done : done} whole={bytes_total || count} />
  <p>{t(source.state === 'counting' ? 'source_counting' : 'source_progress', { done, count, part: bytes(bytes_done), size: bytes(bytes_total) })}</p>
  {#if source.objects_failed > 0}<Notice>{t('source_failed', { count: source.objects_failed })}</Notice>{/if}
  {#if source.problem}<Notice tone="warn">{source.problem}</Notice>{/if}
  {#if source.warning}<Notice tone="warn">{source.warning}</Notice>{/if}
  {#if source.state !== 'ending'}
    <div>
      {#if source.state !== 'complete'}<Button onclick={() => set(source.remote, !source.paused)}>{t(source.paused ? 'source_resume' : 'source_pause')}</Button>{/if}
      {#if source.state !== 'last_pass'}<Button onclick={() => end(source)}>{t('source_end')}</Button>{/if}
      {#if source.state === 'complete' && wasRefused}<Button danger onclick={() => endUnchecked(source)}>{t('source_end_unchecked')}</Button>{/if}
    </div>
  {/if}
{:else if source === null}
  <Summary now={t('now_source_off')} text={t('source_text')} />
  {#if remotes.length > 0}
    <ShortForm submit={() => set(chosen, false)}>
      <Choice label={t('remote')} options={[['', t('remote_choose')], ...remotes.map(({ name }) => [name, name] as const)]} required bind:value={chosen} />
      <Button type="submit">{t('source_start')}</Button>
    </ShortForm>
  {:else}
    <p>{t('remote_needed')}</p>
  {/if}
{/if}
{#if question}<Confirm {question} close={() => (question = null)} />{/if}

<style>
  div {
    display: flex;
    flex-wrap: wrap;
    gap: var(--gap-2);
  }
</style>
