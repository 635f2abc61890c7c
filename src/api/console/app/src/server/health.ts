// What the answers about the cluster mean: its machines, its safety and its troubles, in words.
import type { Cluster, Host, Node, Safety, Status } from '../api/cluster'
import { bytes, span, t } from '../words/words'

export interface Machine {
  id: number
  /** At least one, and none that was removed. */
  nodes: [Node, ...Node[]]
  /** `undefined` until the machines have been asked, `null` if this one did not tell. */
  status: Status | null | undefined
  /** Whether it serves this page. */
  isHere: boolean
  isUp: boolean
  release: string
}

export interface Trouble {
  text: string
  isUrgent: boolean
  /** The machines that report it. Empty if it is about the whole cluster. */
  machines: number[]
}

export function machinesOf(cluster: Cluster, here: Status, hosts: Host[] | undefined): Machine[] {
  const byHost = new Map<number, Machine['nodes']>()
  for (const node of cluster.nodes) {
    if (node.state !== 'removed') byHost.set(node.host, [...(byHost.get(node.host) ?? []), node] as Machine['nodes'])
  }
  return [...byHost].map(([id, nodes]) => {
    const isHere = nodes.some((node) => node.id === here.node)
    const status = isHere ? here : hosts && (hosts.find(({ host }) => host === id)?.status ?? null)
    const up = nodes.find((node) => node.up)
    return { id, nodes, status, isHere, isUp: up !== undefined, release: (up ?? nodes[0]).release }
  })
}

export const machinesNamed = (ids: number[]): string => ids.map((id) => t('machine', { id: String(id) })).join(', ')

/** Returns whether the cluster is a mirror without a tiebreaker, and this machine does not continue alone. */
export const needsBothMachines = (safety: Safety): boolean => safety.mirror?.has_tiebreaker === false && !safety.mirror.continues_alone

function contentsOf(mirror: NonNullable<Safety['mirror']>): string {
  if (mirror.continues_alone) return t('server_mirror_alone')
  if (!mirror.is_complete) return t('server_mirror_incomplete')
  return t(mirror.has_tiebreaker ? 'server_mirror_with_tiebreaker' : 'server_mirror_complete')
}

export function survivalOf(safety: Safety): string {
  const { disks_may_fail: disks, hosts_may_fail: hosts, zones_may_fail: zones, volumes_moving, bytes_moving, seconds_left, mirror } = safety
  const sentences = [
    disks === 0 ? t(mirror?.is_complete ? 'server_fail_stops' : 'server_fail_none') : t('server_fail_disks', { count: disks }),
    ...(hosts > 0 ? [t('server_fail_hosts', { count: hosts })] : []),
    ...(zones > 0 ? [t('server_fail_zones', { count: zones })] : []),
    ...(disks < safety.disks_to_tolerate ? [t('server_aim_disks', { count: safety.disks_to_tolerate })] : []),
    ...(hosts < safety.hosts_to_tolerate ? [t('server_aim_hosts', { count: safety.hosts_to_tolerate })] : []),
    ...(zones < safety.zones_to_tolerate ? [t('server_aim_zone')] : []),
    ...(mirror ? [contentsOf(mirror)] : []),
    ...(needsBothMachines(safety) ? [t('server_mirror_needs_both')] : []),
    ...(safety.disks_needed_for_mirror ? [t('server_mirror_needs_disks', { disks: String(safety.disks_needed_for_mirror) })] : []),
    ...(volumes_moving > 0 ? [t('server_copying', { size: bytes(bytes_moving), left: span(seconds_left) })] : []),
  ]
  return sentences.join(' ')
}

/** Returns whether a disk may fail, the cluster survives all that it aims to, and a mirror is complete. */
export const isSafe = (safety: Safety): boolean =>
  safety.disks_may_fail >= Math.max(1, safety.disks_to_tolerate) &&
  safety.hosts_may_fail >= safety.hosts_to_tolerate &&
  safety.zones_may_fail >= safety.zones_to_tolerate &&
  safety.mirror?.is_complete !== false

export function safetyOf(safety: Safety): string {
  // Disks of one size still differ a little in their free space.
  const unusable = safety.unusable_bytes > safety.room_bytes / 100 ? [t('server_unusable', { size: bytes(safety.unusable_bytes) })] : []
  return [survivalOf(safety), t('server_room', { size: bytes(safety.room_bytes) }), ...unusable].join(' ')
}

/** Returns each trouble once, the urgent ones first. */
export function troublesOf(cluster: Cluster, here: Status, hosts: Host[] = []): Trouble[] {
  const found = new Map<string, Trouble>()
  const add = (text: string, isUrgent: boolean, machine?: number) => {
    const trouble = found.get(text) ?? { text, isUrgent, machines: [] }
    if (machine !== undefined && !trouble.machines.includes(machine)) trouble.machines.push(machine)
    found.set(text, trouble)
  }
  if (cluster.groups.some(({ available }) => !available)) add(t('server_cut'), true)
  if (cluster.outdated) add(t('cluster_outdated'), true)
  if (here.safety.volumes_away > 0) add(t('server_away'), true)
  if (!here.drive.takes_objects) add(t('server_full'), true)
  for (const { host, alarms } of hosts) {
    for (const { text, severity } of alarms) add(text, severity === 'page', host)
  }
  if (hosts.length === 0) for (const text of [...here.problems, ...here.failures]) add(text, true)
  for (const text of here.warnings) add(text, false)
  return [...found.values()].sort((one, other) => Number(other.isUrgent) - Number(one.isUrgent))
}

/** Returns the newest release of any machine. Numbers in it are compared as numbers, and `1.0.0-rc1` is before `1.0.0`. */
export function newestRelease(machines: Machine[]): string {
  const key = (release: string) => (release.includes('-') ? release : `${release}-z`)
  return machines.map(({ release }) => release).sort((one, other) => key(other).localeCompare(key(one), 'en', { numeric: true }))[0] ?? ''
}

export const isEmpty = ({ groups, volumes, groups_to_come }: Node): boolean => groups + volumes + groups_to_come === 0
