<!-- One disk: how full it is, its state, what moves to or from it, and how to replace it if it has failed. -->
<script lang="ts">
  import type { Snippet } from 'svelte'
  import type { Drive, Node } from '../api/cluster'
  import Command from '../ui/Command.svelte'
  import Meter from '../ui/Meter.svelte'
  import Notice from '../ui/Notice.svelte'
  import { bytes, quoted, t } from '../words/words'
  import { isEmpty } from './health'

  /** `drive` is missing if the machine did not tell. `isNeeded`: too few disks would be left to remove it first. */
  type Props = { node: Node; drive?: Drive; isMachineUp: boolean; isNeeded: boolean; children: Snippet }
  const { node, drive, isMachineUp, isNeeded, children }: Props = $props()

  const name = $derived(t('disk', { id: String(node.id) }))
  const hasFailed = $derived(!!drive?.failure || (isMachineUp && !node.up))
  const isFull = $derived(!hasFailed && drive?.drive.takes_objects === false)
  const marks = $derived(
    [
      hasFailed ? t('disk_failed') : !node.up && t('server_down'),
      isFull && t('disk_full'),
      node.state === 'draining' && t(isEmpty(node) ? 'disk_drained' : 'server_draining'),
    ].filter((mark) => mark !== false),
  )
  const sized = (text: string, size: number | null) => (size ? `${text} (${bytes(size)})` : text)
  const notes = $derived(
    [
      t('disk_holds', { groups: node.groups, volumes: node.volumes }),
      node.groups_to_come > 0 && sized(t('disk_coming', { count: node.groups_to_come }), node.bytes_to_come),
      node.groups_to_go > 0 && sized(t('disk_going', { count: node.groups_to_go }), node.bytes_to_go),
      drive?.chunks.damaged_chunks && t('disk_damaged', { count: drive.chunks.damaged_chunks }),
    ].filter(Boolean),
  )
  const replacing = $derived(
    [
      'systemctl stop onggi',
      `runuser -u onggi -- onggi server --config /etc/onggi/onggi.toml --replace-drive ${drive ? quoted(drive.data_dir) : 'DIRECTORY'}`,
      'systemctl start onggi',
    ].join('\n'),
  )
</script>

<li>
  <div class="about">
    <p>
      <strong>{name}</strong>
      {#each marks as mark (mark)}<em class={{ bad: hasFailed || isFull || !node.up }}>{mark}</em>{' '}{:else}<em class="good">{t('disk_ok')}</em>{/each}
      {#if drive?.kind && drive.kind !== 'unknown'}<span class="note">{t(`disk_${drive.kind}`)}</span>{/if}
      {#if drive}<code>{drive.data_dir}</code>{/if}
    </p>
    <!-- The last answer of a machine that has gone down stays for some seconds, so its sizes are not shown. -->
    {#if drive && node.up && !hasFailed}
      {const used = $derived(drive.chunks.live_bytes + drive.chunks.dead_bytes)}
      {const free = $derived(drive.drive.free_bytes)}
      <Meter role="meter" label={name} part={used} whole={used + free} bad={isFull} />
      <p class="note">{t('disk_space', { used: bytes(used), free: bytes(free) })} · {notes.join(' · ')}</p>
    {:else}
      <p class="note">{notes.join(' · ')}</p>
    {/if}
  </div>
  <div class="buttons">{@render children()}</div>
  {#if hasFailed}
    <div class="failed">
      {#if drive?.failure}<Notice>{drive.failure}</Notice>{/if}
      <details>
        <summary>{t('replace')}</summary>
        <div class="failed">
          <p>{t('replace_restart')}</p>
          <p>{t(isNeeded ? 'replace_needed' : 'replace_spare')}</p>
          {#if isNeeded}<Command text={replacing} />{/if}
        </div>
      </details>
    </div>
  {/if}
</li>

<style>
  li {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: var(--gap-2) var(--gap-4);
    padding: var(--gap-3) 0;
    border-top: 1px solid var(--line);
  }
  .about {
    flex: 1 1 14rem;
    min-width: 0;
    overflow-wrap: anywhere;
  }
  .buttons {
    display: flex;
    gap: var(--gap-2);
  }
  .buttons:not(:has(:global(button))) {
    display: none;
  }
  .failed {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    gap: var(--gap-2);
    width: 100%;
  }
  em {
    padding: 0 var(--gap-2);
    font-size: var(--text-small);
    font-style: normal;
    white-space: nowrap;
    color: var(--warn);
    background: var(--warn-tint);
    border-radius: var(--radius);
  }
  .good {
    color: var(--good);
    background: var(--good-tint);
  }
  .bad {
    color: var(--danger);
    background: var(--danger-tint);
  }
  code,
  .note {
    font-size: var(--text-small);
    color: var(--ink-soft);
  }
  code {
    font-family: var(--font-mono);
  }
  summary {
    padding: var(--gap-2) 0;
    cursor: pointer;
  }
</style>
