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
  let typed = $state('')
  let chosen = $state('')
  let question = $state.raw<Question | null>(null)
  const options = $derived([['', t('remote_choose')] as const, ...remotes.filter(({ read_only }) => !read_only).map(({ name }) => [name, name] as const)])
  const isDraining = $derived(tiers.some(({ draining }) => draining))
  $effect(() => (isDraining ? repeat(LOOK_MS, changed) : undefined))

  function noteOf({ remote, disks, code, blobs, bytes: size }: api.Tier): string {
    const kind = disks === 'ssd' || disks === 'hdd' ? disks : 'any'
    const place = remote ? t('tier_on_remote', { name: remote }) : t(`tier_on_${kind}`)
    const holds = size === null ? '' : blobs === null ? bytes(size) : t('tier_holds', { count: blobs, size: bytes(size) })
    return [place, code, holds].filter(Boolean).join(' · ')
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
      {@const name = tier.class}
      <Row {name} marks={tier.draining ? [t('tier_draining')] : []} note={noteOf(tier)}>
        {#snippet about()}{#if tier.problem}<Notice tone={tier.reachable ? 'warn' : 'bad'}>{tier.problem}</Notice>{/if}{/snippet}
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
