<!-- One machine with its disks, and what an administrator can do with them: drain, take back, remove, scrub. -->
<script lang="ts">
  import * as api from '../api/cluster'
  import { attempt } from '../folder/actions'
  import Button from '../ui/Button.svelte'
  import Card from '../ui/Card.svelte'
  import Confirm, { type Question } from '../ui/Confirm.svelte'
  import Meter from '../ui/Meter.svelte'
  import Notice from '../ui/Notice.svelte'
  import { bytes, dateTime, span, t } from '../words/words'
  import Disk from './Disk.svelte'
  import { isEmpty, type Machine } from './health'

  /** `answering`: the node that serves this page, which cannot remove itself. `needsBoth`: it is a mirror without a tiebreaker. `continuesAlone`: the answering machine continues alone. */
  type Props = { machine: Machine; machineCount: number; needsBoth: boolean; continuesAlone: boolean; isBehind: boolean; answering: number; changed: () => Promise<unknown> }
  const { machine, machineCount, needsBoth, continuesAlone, isBehind, answering, changed }: Props = $props()
  const { nodes, status } = $derived(machine)
  const isAlone = $derived(machineCount === 1)
  /** With fewer than three machines, the copies need up to three disks of each machine that stores data. */
  const needsAllDisks = $derived(machineCount < 3 && nodes.length <= 3)
  const title = $derived(t('machine', { id: String(machine.id) }))
  let question = $state.raw<Question | null>(null)

  const facts = $derived(
    [
      machine.isHere && !isAlone && t('machine_here'),
      nodes[0].web_address,
      nodes[0].zone && t('machine_zone', { zone: nodes[0].zone }),
      t(isBehind ? 'machine_old_release' : 'machine_release', { release: machine.release }),
      status && t('machine_uptime', { time: span(status.uptime_seconds) }),
    ].filter(Boolean),
  )

  /** Returns the states that these disks can be given together. */
  function statesFor(chosen: api.Node[]): api.NodeState[] {
    const draining = chosen.filter(({ state }) => state === 'draining')
    const canGo = chosen.every((node) => (node.state === 'draining' ? isEmpty(node) || !node.up : isEmpty(node) && !node.up))
    return [...(draining.length < chosen.length ? ['draining' as const] : []), ...(draining.length > 0 ? ['active' as const] : []), ...(canGo ? ['removed' as const] : [])]
  }

  /** Without a `disk`, the question is about the whole machine. */
  function ask(state: api.NodeState, name: string, disk?: api.Node) {
    const isItself = state === 'removed' && (disk ? disk.id === answering : machine.isHere)
    const run = async () => {
      await api.setState((disk ?? nodes[0]).id, state, !disk)
      await changed()
    }
    question = {
      title: t(`node_${state}_of`, { name }),
      text: isItself ? t(isAlone ? 'node_itself_alone' : 'node_itself') : t(`node_${state}_text`),
      action: t(`node_${state}`),
      danger: state === 'removed',
      run: isItself ? undefined : run,
    }
  }

  const scrub = () => attempt(() => api.startScrub().then(changed))
</script>

{#snippet buttons(name: string, disk?: api.Node)}
  {#each statesFor(disk ? [disk] : nodes) as state (state)}
    <Button danger={state === 'removed'} aria-label={disk && t(`node_${state}_of`, { name })} onclick={() => ask(state, name, disk)}>
      {disk ? t(`node_${state}`) : t(`node_${state}_of`, { name })}
    </Button>
  {/each}
{/snippet}

<Card {title}>
  <p class="note">{facts.join(' · ')}</p>
  {#if !machine.isUp}
    <Notice><p><strong>{t('machine_down')}</strong> {t(continuesAlone ? 'machine_fenced' : needsBoth ? 'machine_survivor' : 'machine_replace')}</p></Notice>
  {:else if status === null}
    <p class="note">{t('machine_silent')}</p>
  {/if}
  <ul>
    {#each nodes as node (node.id)}
      <Disk {node} drive={status?.drives.find((drive) => drive.node === node.id)} isMachineUp={machine.isUp} isNeeded={needsAllDisks}>
        {#if nodes.length > 1}{@render buttons(t('disk', { id: String(node.id) }), node)}{/if}
      </Disk>
    {/each}
  </ul>
  {#if status}
    {const { scrub, repair } = $derived(status)}
    {#if repair.bytes_left > 0}
      <p class="note">
        {t('machine_repair', { size: bytes(repair.bytes_left) })}
        {repair.bytes_per_second > 0 ? ` · ${t('moves_time', { left: span(repair.bytes_left / repair.bytes_per_second) })}` : ''}
      </p>
    {/if}
    <div class="note">
      {#if scrub.running}
        <p>{t('scrub_running')}</p>
        <Meter label={t('scrub_running')} part={scrub.extents_done} whole={scrub.extents_total} />
      {:else if scrub.finished_ms > 0}
        <p>{t(scrub.errors > 0 ? 'scrub_damage' : 'scrub_clean', { date: dateTime(scrub.finished_ms), count: scrub.errors })}</p>
      {:else}
        <p>{t('scrub_never')} {machine.isHere ? t('scrub_text') : ''}</p>
      {/if}
      {#if !machine.isHere && !scrub.running}<a href="https://{nodes[0].web_address}/server/cluster">{t('scrub_elsewhere')}</a>{/if}
    </div>
  {/if}
  <div class="buttons">
    {#if machine.isHere}<Button disabled={status?.scrub.running} onclick={scrub}>{t('scrub_start')}</Button>{/if}
    {#if !isAlone}{@render buttons(title)}{/if}
  </div>
</Card>
{#if question}<Confirm {question} close={() => (question = null)} />{/if}

<style>
  ul {
    min-width: 0;
  }
  .note {
    font-size: var(--text-small);
    color: var(--ink-soft);
    overflow-wrap: anywhere;
  }
  .buttons {
    display: flex;
    flex-wrap: wrap;
    gap: var(--gap-2);
  }
</style>
