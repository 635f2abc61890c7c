// API calls for the machines and disks of the cluster, and for its requests. A node is one disk, a host one machine.
import { call } from './http'

export type NodeState = 'active' | 'draining' | 'removed'

export interface Node {
  id: number
  host: number
  state: NodeState
  up: boolean
  zone: string
  web_address: string
  release: string
  groups: number
  volumes: number
  groups_to_come: number
  groups_to_go: number
  /** `null` while it is not known. The same for all sizes and times of moves. */
  bytes_to_come: number | null
  bytes_to_go: number | null
}

export interface Moves {
  groups_left: number
  /** How many more disks or machines must be up before all data can leave those that are lost or drained. */
  disks_missing: number
  bytes: number | null
  bytes_left: number | null
  seconds_left: number | null
  bytes_per_second: number
}

export interface Cluster {
  name: string
  /** The system group has no majority, so this is the last known state. */
  outdated: boolean
  nodes: Node[]
  groups: { id: number; available: boolean }[]
  moves: Moves
}

export interface Space {
  free_bytes: number
  takes_objects: boolean
}

export interface Drive {
  node: number
  data_dir: string
  /** Empty from an earlier release. */
  kind: 'hdd' | 'ssd' | 'metadata' | 'unknown' | ''
  failure: string | null
  drive: Space
  chunks: { live_bytes: number; dead_bytes: number; damaged_chunks: number }
}

/** How many may fail at once, whichever they are, with nothing lost and everything working. */
export interface Safety {
  disks_may_fail: number
  hosts_may_fail: number
  volumes_moving: number
  bytes_moving: number
  seconds_left: number
  volumes_away: number
  room_bytes: number
}

/** The state of one machine. */
export interface Status {
  /** The node that answers. */
  node: number
  version: string
  uptime_seconds: number
  problems: string[]
  warnings: string[]
  failures: string[]
  drive: Space
  drives: Drive[]
  repair: { bytes_left: number; bytes_per_second: number }
  scrub: { running: boolean; finished_ms: number; extents_done: number; extents_total: number; errors: number }
  safety: Safety
}

export interface Alarm {
  name: string
  severity: 'page' | 'ticket'
  text: string
}

export interface Host {
  host: number
  /** `null` if the machine does not answer, or has an older release. */
  status: Status | null
  alarms: Alarm[]
}

export interface JoinToken {
  id: string
  token: string
  expires_ms: number
  /** The address that the new machine connects to. */
  join: string
}

export interface Request {
  time_ms: number
  host: number
  request_id: string
  api: string
  operation: string
  method: string
  path: string
  status: number
  error_code: string | null
  user: string | null
  access_key: string | null
  client: string
  bytes_received: number
  bytes_sent: number
  ms: number
}

export type Interval = Record<'start_ms' | 'requests' | 'client_errors' | 'server_errors' | 'bytes_received' | 'bytes_sent', number>

/** The requests of the last day, on all machines. */
export interface Traffic {
  now_ms: number
  interval_ms: number
  /** Each counts since its last start. `null` if it did not tell. */
  hosts: { host: number; since_ms: number | null }[]
  /** Only those with requests. */
  intervals: Interval[]
}

export const REQUESTS = '/admin/v1/requests'

export const status = () => call<Status>('GET', '/admin/v1/status')
export const cluster = () => call<Cluster>('GET', '/admin/v1/cluster')
export const hosts = async () => (await call<{ hosts: Host[] }>('GET', '/admin/v1/hosts')).hosts
export const traffic = () => call<Traffic>('GET', '/admin/v1/traffic')
export const setState = (node: number, state: NodeState, whole_host: boolean) => call('PATCH', `/admin/v1/nodes/${node}`, { state, whole_host })
export const createToken = (zone: string) => call<JoinToken>('POST', '/admin/v1/tokens', zone ? { zone } : {})
export const revokeToken = (id: string) => call('DELETE', `/admin/v1/tokens/${encodeURIComponent(id)}`)
/** Checks the disks of the machine that answers. */
export const startScrub = () => call('POST', '/admin/v1/scrub')

/** Returns the last slow or failed requests of all machines, oldest first. */
export const notableRequests = async () => (await call<{ requests: Request[] }>('GET', `${REQUESTS}?notable=true`)).requests
/** Returns the requests since the answer that had this `next`. Without one, it starts a trace. */
export const trace = (after?: string) =>
  call<{ requests: Request[]; next: string; missed: number }>('GET', after === undefined ? REQUESTS : `${REQUESTS}?${new URLSearchParams({ after })}`)
