<!-- The server for administrators: the frame around its tabs, and the state of the cluster that they share. -->
<script lang="ts">
  import * as api from '../api/cluster'
  import { Asked, repeat } from '../app/asked.svelte'
  import type { ServerTab } from '../app/route.svelte'
  import Cluster from '../server/Cluster.svelte'
  import Directory from '../server/Directory.svelte'
  import { safetyOf, troublesOf } from '../server/health'
  import Mail from '../server/Mail.svelte'
  import RateLimits from '../server/RateLimits.svelte'
  import Remotes from '../server/Remotes.svelte'
  import Requests from '../server/Requests.svelte'
  import Spaces from '../server/Spaces.svelte'
  import Targets from '../server/Targets.svelte'
  import Teams from '../server/Teams.svelte'
  import Users from '../server/Users.svelte'
  import Notice from '../ui/Notice.svelte'
  import Page from '../ui/Page.svelte'
  import Tabs from '../ui/Tabs.svelte'
  import { t } from '../words/words'

  const { tab }: { tab: ServerTab } = $props()
  const LOOK_MS = 3000
  const tabs = [
    ['users', '/server'],
    ['teams', '/server/teams'],
    ['cluster', '/server/cluster'],
    ['remotes', '/server/remotes'],
    ['requests', '/server/requests'],
  ] as const

  const overview = new Asked(async () => {
    const [cluster, status] = await Promise.all([api.cluster(), api.status()])
    return { cluster, status }
  })
  // Elsewhere, the answer is only needed once, and more requests would fill the trace.
  $effect(() => (tab === 'cluster' ? repeat(LOOK_MS, overview.ask) : void overview.ask()))
</script>

<Page title={overview.value ? t('server_of', { name: overview.value.cluster.name }) : t('nav_server')}>
  <Tabs label={t('server_tabs')} tabs={tabs.map(([name, address]) => ({ text: t(`server_tab_${name}`), address, isOpen: name === tab }))} />
  {#if tab === 'cluster'}
    <Cluster {overview} everyMs={LOOK_MS} />
  {:else if tab === 'teams'}
    <Teams />
    <Spaces />
  {:else if tab === 'remotes'}
    <Remotes />
  {:else if tab === 'requests'}
    <Requests />
  {:else}
    {#if overview.value}
      {const { cluster, status } = $derived(overview.value)}
      {#each troublesOf(cluster, status).filter(({ isUrgent }) => isUrgent) as { text } (text)}<Notice>{text}</Notice>{/each}
      <p>{safetyOf(status.safety)}</p>
    {/if}
    <Users />
    <Directory />
    <Mail />
    <Targets />
    <RateLimits />
  {/if}
</Page>

<style>
  p {
    max-width: 46rem;
    color: var(--ink-soft);
  }
</style>
