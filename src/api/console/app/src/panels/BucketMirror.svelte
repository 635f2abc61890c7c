<!-- The mirrors of a bucket with how far they are behind, and the form with which an administrator adds one. -->
<script lang="ts">
  import * as api from '../api/remotes'
  import { asked, repeat } from '../app/asked.svelte'
  import { attempt } from '../folder/actions'
  import Button from '../ui/Button.svelte'
  import Choice from '../ui/Choice.svelte'
  import Confirm, { type Question } from '../ui/Confirm.svelte'
  import Field from '../ui/Field.svelte'
  import Notice from '../ui/Notice.svelte'
  import Row from '../ui/Row.svelte'
  import ShortForm from '../ui/ShortForm.svelte'
  import Waiting from '../ui/Waiting.svelte'
  import { bytes, t } from '../words/words'
  import { asTyped } from './settings'
  import Summary from './Summary.svelte'

  /** A mirror is one of the bucket's replication rules, and `changed` says that those have changed. */
  const { bucket, remotes, changed }: { bucket: string; remotes: api.Remote[]; changed: () => void } = $props()
  const LOOK_MS = 3000
  const found = asked(async () => {
    const all = await api.mirrors()
    const own = all.filter((mirror) => mirror.bucket === bucket)
    return { all, own, outboxes: own.length > 0 ? await api.outboxes() : [] }
  })
  const own = $derived(found.value?.own ?? [])
  const hasMirror = $derived(own.length > 0)
  $effect(() => (hasMirror ? repeat(LOOK_MS, found.ask) : undefined))
  const free = $derived(remotes.filter(({ name, read_only, used_by }) => !read_only && used_by.length === 0 && !found.value?.all.some(({ remote }) => remote === name)))
  const blank = { remote: '', prefix: '', deletes: false }
  let wish = $state({ ...blank })
  let question = $state.raw<Question | null>(null)

  const outboxOf = ({ remote }: api.Mirror) => found.value?.outboxes.find((outbox) => outbox.bucket === bucket && outbox.remote === remote)

  function noteOf({ prefix, deletes }: api.Mirror, outbox?: api.Outbox): string {
    const waiting = outbox?.versions_behind ?? 0
    const progress = waiting > 0 ? t('mirror_behind', { count: waiting, size: bytes(outbox?.bytes_behind ?? 0) }) : t(outbox && !outbox.resync ? 'mirror_current' : 'mirror_looking')
    const scope = prefix ? t('rule_only', { conditions: t('rule_prefix', { prefix }) }) : ''
    return [scope, t(deletes ? 'mirror_with_deletes' : 'mirror_without_deletes'), progress].filter(Boolean).join(' ')
  }

  async function refresh() {
    await found.ask()
    changed()
  }

  const start = () =>
    attempt(async () => {
      await api.setMirror(wish.remote, { bucket, prefix: wish.prefix, deletes: wish.deletes })
      wish = { ...blank }
      await refresh()
    })

  function stop(name: string) {
    const run = () => api.stopMirror(name).then(refresh)
    question = { title: t('mirror_stop_of', { name }), text: t('mirror_stop_text'), action: t('mirror_stop'), danger: true, run }
  }
</script>

<Waiting answer={found} />
{#if found.value}
  <Summary now={hasMirror ? t('now_mirror', { names: own.map(({ remote }) => remote).join(', ') }) : t('now_mirror_off')} text={t('mirror_text')} />
  {#if hasMirror}
    <ul>
      {#each own as mirror (mirror.remote)}
        {const outbox = $derived(outboxOf(mirror))}
        <Row name={mirror.remote} marks={mirror.enabled ? [] : [t('server_disabled')]} note={noteOf(mirror, outbox)}>
          {#snippet about()}
            {#if outbox?.refusal}<Notice tone="warn">{outbox.refusal}</Notice>{/if}
            {#if outbox?.dead_letters}<Notice>{t('mirror_failed', { count: outbox.dead_letters })}</Notice>{/if}
          {/snippet}
          <Button aria-label={t('mirror_stop_of', { name: mirror.remote })} onclick={() => stop(mirror.remote)}>{t('mirror_stop')}</Button>
        </Row>
      {/each}
    </ul>
  {/if}
  {#if free.length > 0}
    <ShortForm submit={start}>
      <Choice label={t('remote')} options={[['', t('remote_choose')], ...free.map(({ name }) => [name, name] as const)]} required bind:value={wish.remote} />
      <Field label={t('expiry_prefix')} {...asTyped} bind:value={wish.prefix} />
      <label><input type="checkbox" bind:checked={wish.deletes} />{t('mirror_deletes')}</label>
      <Button type="submit">{t('mirror_start')}</Button>
    </ShortForm>
  {:else if !hasMirror}
    <p>{t('remote_needed')}</p>
  {/if}
{/if}
{#if question}<Confirm {question} close={() => (question = null)} />{/if}

<style>
  label {
    display: flex;
    align-items: center;
    gap: var(--gap-2);
    min-height: var(--target);
    accent-color: var(--clay);
  }
</style>
