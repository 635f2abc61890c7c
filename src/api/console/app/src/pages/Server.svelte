<!-- The server for administrators: the frame around its tabs, and the state of the cluster that they share. -->
<script lang="ts">
  import * as api from '../api/cluster'
  import { Asked, repeat } from '../app/asked.svelte'
  import { router, type ServerTab } from '../app/route.svelte'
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
  <nav aria-label={t('server_tabs')}>
    {#each tabs as [name, address] (name)}
      <a href={address} onclick={router.follow} aria-current={name === tab ? 'page' : undefined}>{t(`server_tab_${name}`)}</a>
    {/each}
  </nav>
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
      {@const { cluster, status } = overview.value}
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
  nav {
    display: flex;
    flex: none;
    flex-wrap: wrap;
    max-width: 46rem;
    border-bottom: 1px solid var(--line);
  }
  a {
    display: flex;
    align-items: center;
    min-height: var(--target);
    margin-bottom: -1px;
    padding: 0 var(--gap-3);
    color: var(--ink-soft);
    text-decoration: none;
    border-bottom: 2px solid transparent;
  }
  a:hover {
    color: var(--ink);
  }
  a[aria-current] {
    font-weight: 600;
    color: var(--clay-strong);
    border-color: var(--clay);
  }
  p {
    max-width: 46rem;
    color: var(--ink-soft);
  }
</style>
