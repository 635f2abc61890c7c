<!-- The alarms of all machines, the urgent ones first. -->
<script lang="ts">
  import type { Cluster, Host, Status } from '../api/cluster'
  import type { Asked } from '../app/asked.svelte'
  import Card from '../ui/Card.svelte'
  import Notice from '../ui/Notice.svelte'
  import Waiting from '../ui/Waiting.svelte'
  import { t } from '../words/words'
  import { machinesNamed, machinesOf, troublesOf } from './health'

  /** `isOutdated`: the page says already that the server does not answer. */
  const { cluster, status, hosts, isOutdated }: { cluster: Cluster; status: Status; hosts: Asked<Host[]>; isOutdated: boolean } = $props()
  const troubles = $derived(troublesOf(cluster, status, hosts.value))
  const hasSeveral = $derived(machinesOf(cluster, status, hosts.value).length > 1)
</script>

<Card title={t('alarms')}>
  {#each troubles as { text, isUrgent, machines } (text)}
    <Notice tone={isUrgent ? 'bad' : 'warn'}>
      <p><strong>{t(isUrgent ? 'alarm_urgent' : 'alarm_later')}{hasSeveral && machines.length > 0 ? ` · ${machinesNamed(machines)}` : ''}</strong><br />{text}</p>
    </Notice>
  {/each}
  {#if !isOutdated}<Waiting answer={hosts} />{/if}
  {#if troubles.length === 0 && hosts.value}<p>{t(hosts.error ? 'alarms_unknown' : 'alarms_none')}</p>{/if}
</Card>
