// API calls for the machines and disks of the cluster, and for its requests. A node is one disk, a host one machine.
import { call } from './http'
import type { AdminSchema } from './request'

// The description has any text for these two.
export type NodeState = 'active' | 'draining' | 'removed'
/** Empty from an earlier release. */
type DriveKind = 'hdd' | 'ssd' | 'metadata' | 'unknown' | ''

export type Node = Omit<AdminSchema['Node'], 'state'> & { state: NodeState }
export type Moves = AdminSchema['Moves']
export type Cluster = Omit<AdminSchema['ClusterStatus'], 'nodes'> & { nodes: Node[] }
export type Drive = Omit<AdminSchema['LocalDisk'], 'kind'> & { kind: DriveKind }
/** How many may fail at once, whichever they are, with nothing lost and everything working. */
export type Safety = AdminSchema['Safety']
/** The state of one machine. */
export type Status = Omit<AdminSchema['Status'], 'drives'> & { drives: Drive[] }
export type Host = Omit<AdminSchema['Host'], 'status'> & { status: Status | null }
export type JoinToken = AdminSchema['CreatedToken']
export type Request = AdminSchema['Finished']
export type Interval = AdminSchema['Interval']
/** The requests of the last day, on all machines. */
export type Traffic = AdminSchema['TotalTraffic']

export const REQUESTS = '/admin/v1/requests'

export const status = () => call<Status>('GET', '/admin/v1/status')
export const cluster = () => call<Cluster>('GET', '/admin/v1/cluster')
export const hosts = async () => (await call<Record<keyof AdminSchema['Hosts'], Host[]>>('GET', '/admin/v1/hosts')).hosts
export const traffic = () => call<Traffic>('GET', '/admin/v1/traffic')
export const setState = (node: number, state: NodeState, whole_host: boolean) =>
  call('PATCH', `/admin/v1/nodes/${node}`, { state, whole_host } satisfies AdminSchema['UpdateNode'])
export const createToken = (zone: string) => call<JoinToken>('POST', '/admin/v1/tokens', (zone ? { zone } : {}) satisfies AdminSchema['CreateToken'])
export const revokeToken = (id: string) => call('DELETE', `/admin/v1/tokens/${encodeURIComponent(id)}`)
/** Checks the disks of the machine that answers. */
export const startScrub = () => call('POST', '/admin/v1/scrub')

/** Returns the last slow or failed requests of all machines, oldest first. */
export const notableRequests = async () => (await call<AdminSchema['Requests']>('GET', `${REQUESTS}?notable=true`)).requests
/** Returns the requests since the answer that had this `next`. Without one, it starts a trace. */
export const trace = (after?: string) =>
  call<AdminSchema['Requests']>('GET', after === undefined ? REQUESTS : `${REQUESTS}?${new URLSearchParams({ after })}`)
