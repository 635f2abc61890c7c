<!-- The cluster at a glance: what may fail, alarms, data on its way, and each machine. It refreshes itself. -->
<script lang="ts">
  import * as api from '../api/cluster'
  import { Asked, repeat } from '../app/asked.svelte'
  import Button from '../ui/Button.svelte'
  import Card from '../ui/Card.svelte'
  import Waiting from '../ui/Waiting.svelte'
  import { t } from '../words/words'
  import AddMachine from './AddMachine.svelte'
  import Alarms from './Alarms.svelte'
  import { isSafe, machinesNamed, machinesOf, needsBothMachines, newestRelease, safetyOf } from './health'
  import Machine from './Machine.svelte'
  import Moves from './Moves.svelte'
  import Totals from './Totals.svelte'

  const { overview, everyMs }: { overview: Asked<{ cluster: api.Cluster; status: api.Status }>; everyMs: number } = $props()
  // Asked separately, because a machine that is away delays this answer.
  const hosts = new Asked(api.hosts)
  $effect(() => repeat(everyMs, hosts.ask))
  let adding = $state(false)

  const machines = $derived(overview.value ? machinesOf(overview.value.cluster, overview.value.status, hosts.value) : [])
  const newest = $derived(newestRelease(machines))
  const behind = $derived(machines.filter(({ release }) => release !== newest))
</script>

{#snippet steps()}
  <ol>
    <li>{t('upgrade_before')}</li>
    <li>{t('upgrade_install')} {overview.value && needsBothMachines(overview.value.status.safety) ? t('upgrade_mirror') : ''}</li>
    <li>{t('upgrade_next')}</li>
  </ol>
  <p>{t('upgrade_last')}</p>
{/snippet}

<Waiting answer={overview} />
{#if overview.value}
  {const { cluster, status } = $derived(overview.value)}
  <div class="top">
    <p class={{ safe: isSafe(status.safety) }}>{safetyOf(status.safety)}</p>
    <Button weight="main" onclick={() => (adding = true)}>{t('machine_add')}</Button>
  </div>
  <Totals {machines} />
  <Alarms {cluster} {status} {hosts} isOutdated={!!overview.error} />
  <Moves moves={cluster.moves} safety={status.safety} />
  {#if behind.length > 0}
    <Card title={t('upgrade_running')}>
      <p>{t('upgrade_left', { release: newest, machines: machinesNamed(behind.map(({ id }) => id)) })}</p>
      {@render steps()}
    </Card>
  {/if}
  {#each machines as machine (machine.id)}
    <Machine {machine} machineCount={machines.length} needsBoth={needsBothMachines(status.safety)} continuesAlone={status.safety.mirror?.continues_alone === true} isBehind={behind.includes(machine)} answering={status.node} changed={overview.ask} />
  {/each}
  <p class="note">{t('cluster_names')}</p>
  {#if behind.length === 0}
    <Card title={t('upgrade')}>
      <p>{t('upgrade_none', { release: newest })}</p>
      <details>
        <summary>{t('upgrade_how')}</summary>
        {@render steps()}
      </details>
    </Card>
  {/if}
{/if}
{#if adding}<AddMachine machineCount={machines.length} close={() => (adding = false)} />{/if}

<style>
  .top {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: var(--gap-3);
    max-width: 46rem;
  }
  .top p {
    flex: 1 1 20rem;
    padding: var(--gap-3) var(--gap-4);
    font-weight: 550;
    color: var(--warn);
    background: var(--warn-tint);
    border-radius: var(--radius);
  }
  .top .safe {
    color: var(--good);
    background: var(--good-tint);
  }
  .note {
    font-size: var(--text-small);
    color: var(--ink-soft);
  }
  ol {
    margin: 0 0 var(--gap-2);
    padding-inline-start: var(--gap-5);
  }
  summary {
    padding: var(--gap-2) 0;
    cursor: pointer;
  }
</style>
