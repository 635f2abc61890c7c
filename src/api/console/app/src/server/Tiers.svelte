<!-- The tiers: where each storage class lies and what it holds, and a form that puts a class on a remote. -->
<script lang="ts">
  import * as api from '../api/remotes'
  import { repeat } from '../app/asked.svelte'
  import { attempt } from '../folder/actions'
  import ClassField from '../panels/ClassField.svelte'
  import Button from '../ui/Button.svelte'
  import Card from '../ui/Card.svelte'
  import Choice from '../ui/Choice.svelte'
  import Confirm, { type Question } from '../ui/Confirm.svelte'
  import Notice from '../ui/Notice.svelte'
  import Row from '../ui/Row.svelte'
  import ShortForm from '../ui/ShortForm.svelte'
  import { bytes, t } from '../words/words'

  const { tiers, remotes, changed }: { tiers: api.Tier[]; remotes: api.Remote[]; changed: () => Promise<unknown> } = $props()
  const LOOK_MS = 3000
  const BUCKETS_SHOWN = 5
  let typed = $state('')
  let chosen = $state('')
  let question = $state.raw<Question | null>(null)
  const options = $derived([['', t('remote_choose')] as const, ...remotes.filter(({ read_only }) => !read_only).map(({ name }) => [name, name] as const)])
  const isDraining = $derived(tiers.some(({ draining }) => draining))
  $effect(() => (isDraining ? repeat(LOOK_MS, changed) : undefined))

  function noteOf({ remote, disks, code, objects, object_bytes: size, waiting }: api.Tier): string {
    const kind = disks === 'ssd' || disks === 'hdd' ? disks : 'any'
    const place = remote ? t('tier_on_remote', { name: remote }) : t(`tier_on_${kind}`)
    const holds = typeof objects === 'number' ? t('tier_holds', { count: objects, size: bytes(size ?? 0) }) : ''
    return [place, code, holds, waiting && t('tier_waiting', { count: waiting })].filter(Boolean).join(' · ')
  }

  function bucketsOf({ buckets }: api.Tier): string {
    const largest = buckets.slice(0, BUCKETS_SHOWN).map(({ bucket, bytes: size }) => `${bucket} (${bytes(size)})`)
    return t(buckets.length > largest.length ? 'tier_buckets_more' : 'tier_buckets', { names: largest.join(', ') })
  }

  function claim(name: string) {
    const run = () => api.claimTier(name).then(changed)
    question = { title: t('tier_claim_of', { name }), text: t('tier_claim_text'), action: t('tier_claim'), danger: true, run }
  }

  const add = () =>
    attempt(async () => {
      await api.setTier(typed, { remote: chosen })
      typed = chosen = ''
      await changed()
    })

  const resume = ({ class: name, remote, disks, code }: api.Tier) => attempt(() => api.setTier(name, remote ? { remote } : { disks, code }).then(changed))

  function drain(name: string) {
    const run = () => api.drainTier(name).then(changed)
    question = { title: t('tier_drain_of', { name }), text: t('tier_drain_text'), action: t('tier_drain'), run }
  }

  function remove(name: string) {
    const run = () => api.removeTier(name).then(changed)
    question = { title: t('tier_remove_of', { name }), text: t('tier_remove_text'), action: t('node_removed'), danger: true, run }
  }
</script>

<Card title={t('tiers')}>
  <p>{t('tiers_text')}</p>
  <ul>
    {#each tiers as tier (tier.class)}
      {const name = $derived(tier.class)}
      <Row {name} marks={tier.draining ? [t('tier_draining')] : []} note={noteOf(tier)}>
        {#snippet about()}
          {#if tier.problem}<Notice tone={tier.reachable ? 'warn' : 'bad'}>{tier.problem}</Notice>{/if}
          {#if tier.buckets.length > 0}<p><small>{bucketsOf(tier)}</small></p>{/if}
        {/snippet}
        {#if tier.needs_claim}<Button aria-label={t('tier_claim_of', { name })} onclick={() => claim(name)}>{t('tier_claim')}</Button>{/if}
        {#if tier.draining}
          <Button aria-label={t('tier_resume_of', { name })} onclick={() => resume(tier)}>{t('tier_resume')}</Button>
          <Button weight="quiet" danger aria-label={t('tier_remove_of', { name })} onclick={() => remove(name)}>{t('node_removed')}</Button>
        {:else}
          <Button aria-label={t('tier_drain_of', { name })} onclick={() => drain(name)}>{t('tier_drain')}</Button>
        {/if}
      </Row>
    {/each}
  </ul>
  {#if options.length > 1}
    <ShortForm submit={add}>
      <ClassField label={t('storage_class')} bind:value={typed} />
      <Choice label={t('remote')} {options} required bind:value={chosen} />
      <Button type="submit">{t('tier_add')}</Button>
    </ShortForm>
  {/if}
</Card>
{#if question}<Confirm {question} close={() => (question = null)} />{/if}
