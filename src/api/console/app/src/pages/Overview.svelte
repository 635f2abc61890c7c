<!-- Where administrators land: safety, alarms, space, the traffic of the last day and the largest buckets of the cluster. -->
<script lang="ts">
  import * as admin from '../api/admin'
  import * as api from '../api/cluster'
  import { Asked, repeat } from '../app/asked.svelte'
  import { bucketAddress, router } from '../app/route.svelte'
  import Alarms from '../server/Alarms.svelte'
  import Bars from '../server/Bars.svelte'
  import { isSafe, machinesOf, survivalOf } from '../server/health'
  import { periodOf } from '../server/traffic'
  import Card from '../ui/Card.svelte'
  import Growth from '../ui/Growth.svelte'
  import Meter from '../ui/Meter.svelte'
  import Page from '../ui/Page.svelte'
  import Waiting from '../ui/Waiting.svelte'
  import { bytes, change, number, t } from '../words/words'

  const { user }: { user: string } = $props()
  const LOOK_MS = 30_000
  /** These answers take a read for each user or bucket. */
  const SIZES_MS = 300_000
  const LARGEST = 5
  const DAY_MS = 86_400_000

  const health = new Asked(async () => {
    const [cluster, status] = await Promise.all([api.cluster(), api.status()])
    return { cluster, status }
  })
  const hosts = new Asked(api.hosts)
  const traffic = new Asked(async () => periodOf(await api.traffic()))
  const usage = new Asked(admin.totalUsage)
  const buckets = new Asked(admin.buckets)
  // Each by itself, because a machine that is away delays some of them.
  for (const { ask } of [health, hosts, traffic]) $effect(() => repeat(LOOK_MS, ask))
  for (const { ask } of [usage, buckets]) $effect(() => repeat(SIZES_MS, ask))

  const largest = $derived((buckets.value ?? []).toSorted((one, other) => other.bytes - one.bytes).slice(0, LARGEST))
  const stored = $derived(usage.value?.bytes.at(-1))
  const dayOf = (ms: number) => new Date(ms).toISOString().slice(0, 10)
</script>

<!-- If the server is away, the page says so once. -->
{#snippet waiting(answer: Asked<unknown>)}{#if !health.error}<Waiting {answer} />{/if}{/snippet}
{#snippet link(address: string, text: string)}<a href={address} onclick={router.follow}>{text}</a>{/snippet}

<Page title={health.value ? t('overview_of', { name: health.value.cluster.name }) : t('nav_overview')}>
  <Waiting answer={health} />
  <div class="cards">
    {#if health.value}
      {const { cluster, status } = $derived(health.value)}
      {const machines = $derived(machinesOf(cluster, status, hosts.value))}
      {const disks = $derived(machines.flatMap(({ nodes, status }) => nodes.map(({ id, up }) => up && !status?.drives.find(({ node }) => node === id)?.failure)))}
      {const room = $derived(status.safety.room_bytes)}
      <Card title={t('overview_safety')}>
        <p class={['safety', { safe: isSafe(status.safety) }]}>{survivalOf(status.safety)}</p>
        <p class="note">
          {@render link('/server/cluster', t('overview_up', { machines: `${machines.filter(({ isUp }) => isUp).length} / ${machines.length}`, disks: `${disks.filter(Boolean).length} / ${disks.length}` }))}
        </p>
      </Card>
      <Card title={t('overview_space')}>
        <div>
          <p class="figures">
            {#if stored !== undefined}<span><b>{bytes(stored)}</b> {t('overview_stored')}</span>{/if}
            <span><b>{bytes(room)}</b> {t('overview_room')}</span>
          </p>
          {#if stored !== undefined}<Meter role="meter" label={t('overview_space')} part={stored} whole={stored + room} bad={room < stored / 9} />{/if}
          {#if status.compression_saved_bytes > 0}<p class="note">{t('overview_saved', { size: bytes(status.compression_saved_bytes) })}</p>{/if}
        </div>
      </Card>
      <Alarms {cluster} {status} {hosts} isOutdated={!!health.error} />
    {/if}

    {#if traffic.value}
      {const period = $derived(traffic.value)}
      <p class="whole note"><strong>{t('traffic_period', { count: (period.bars.length * period.barMs) / 3_600_000 })}</strong> {period.gaps.join(' ')}</p>
      <Card title={t('server_tab_requests')}>
        <Bars {period} format={number} series={[{ name: t('traffic_requests'), field: 'requests', colour: 'clay' }]} />
      </Card>
      <Card title={t('traffic_errors')}>
        <Bars
          {period}
          format={number}
          series={[
            { name: t('traffic_server_errors'), field: 'server_errors', colour: 'danger' },
            { name: t('traffic_client_errors'), field: 'client_errors', colour: 'warn' },
          ]}
        />
        <p class="corner note">{@render link('/server/requests', t('requests_notable'))}</p>
      </Card>
      <Card title={t('traffic')}>
        <Bars
          {period}
          format={bytes}
          series={[
            { name: t('traffic_received'), field: 'bytes_received', colour: 'clay' },
            { name: t('traffic_sent'), field: 'bytes_sent', colour: 'blue' },
          ]}
        />
      </Card>
    {/if}
    {#if !health.error && (traffic.error || !traffic.value)}<div class="whole"><Waiting answer={traffic} /></div>{/if}

    <Card title={t('overview_growth')}>
      {@render waiting(usage)}
      {#if usage.value}
        {const { first_day_ms, bytes: sizes } = $derived(usage.value)}
        <Growth days={sizes.map((_, day) => dayOf(first_day_ms + day * DAY_MS))} {sizes} />
      {/if}
    </Card>
    <div class="double">
      <Card title={t('overview_largest')}>
        {@render waiting(buckets)}
        {#if buckets.value}
          <ul>
            {#each largest as { name, owner, objects, bytes: size, growth_bytes } (name)}
              <li>
                <span class="name">{#if owner === user}{@render link(bucketAddress(name), name)}{:else}{name}{/if}</span>
                <span class="note">{[owner, t('server_objects', { count: objects }), ...(growth_bytes ? [t('usage_month', { change: change(growth_bytes) })] : [])].join(' · ')}</span>
                <Meter role="meter" label={name} part={size} whole={largest[0]?.bytes ?? 0} />
                <span class="size">{bytes(size)}</span>
              </li>
            {:else}
              <li>{t('none_yet')}</li>
            {/each}
          </ul>
          <p class="corner note">{@render link('/server', t('overview_all', { count: buckets.value.length }))}</p>
        {/if}
      </Card>
    </div>
  </div>
</Page>

<style>
  .cards {
    display: grid;
    grid-template-columns: repeat(3, minmax(0, 1fr));
    gap: var(--gap-3);
  }
  .cards :global(section) {
    position: relative;
    align-content: start;
    gap: var(--gap-2);
    max-width: none;
    height: 100%;
    padding: var(--gap-3) var(--gap-4);
  }
  .whole {
    grid-column: 1 / -1;
  }
  .double {
    grid-column: span 2;
  }
  .corner {
    position: absolute;
    inset-block-start: var(--gap-3);
    inset-inline-end: var(--gap-4);
  }
  .note,
  .figures {
    font-size: var(--text-small);
    color: var(--ink-soft);
  }
  strong,
  b {
    color: var(--ink);
  }
  .safety {
    font-weight: 600;
    color: var(--warn);
  }
  .safe {
    color: var(--good);
  }
  .figures {
    display: flex;
    flex-wrap: wrap;
    justify-content: space-between;
    gap: 0 var(--gap-3);
  }
  b {
    font-size: var(--text-title);
    font-weight: 600;
  }
  li {
    display: grid;
    grid-template-columns: minmax(0, 5fr) minmax(0, 7fr) minmax(0, 2fr) 4rem;
    align-items: center;
    gap: 0 var(--gap-3);
    padding: var(--gap-1) 0;
    border-top: 1px solid var(--line);
  }
  .name {
    font-weight: 550;
    overflow-wrap: anywhere;
  }
  .size {
    text-align: end;
  }
  @media (max-width: 68rem) {
    .cards {
      grid-template-columns: minmax(0, 1fr);
    }
    .double {
      grid-column: auto;
    }
    li {
      grid-template-columns: minmax(0, 1fr) auto;
    }
    .size {
      grid-area: 1 / 2;
    }
    li .note,
    li :global([role='meter']) {
      grid-column: 1 / -1;
    }
  }
</style>
