// API calls for remotes, which are buckets of other S3 stores, and for their uses: mirrors, sources and tiers.
import { call } from './http'
import type { AdminSchema } from './request'

export type Remote = AdminSchema['Remote']
export type Tier = AdminSchema['TierInfo']
export type Mirror = AdminSchema['Mirror']
export type Source = AdminSchema['BucketSource']
/** The state of one replication rule, which may be that of a mirror. */
export type Outbox = AdminSchema['Outbox']

const remote = (name: string) => `/admin/v1/remotes/${encodeURIComponent(name)}`
const tier = (storageClass: string) => `/admin/v1/tiers/${encodeURIComponent(storageClass)}`
const source = (bucket: string) => `/admin/v1/sources/${encodeURIComponent(bucket)}`

export const list = async () => (await call<AdminSchema['RemoteList']>('GET', '/admin/v1/remotes')).remotes
/** The server tests the remote first, and so it does for a change. */
export const add = (wish: AdminSchema['AddRemote']) => call<Remote>('POST', '/admin/v1/remotes', wish)
export const update = (name: string, change: AdminSchema['UpdateRemote']) => call<Remote>('PATCH', remote(name), change)
export const check = (name: string) => call<Remote>('POST', `${remote(name)}/check`)
export const remove = (name: string) => call('DELETE', remote(name))

export const tiers = async () => (await call<AdminSchema['TierList']>('GET', '/admin/v1/tiers')).tiers
/** Also ends the drain of a tier that has this location. */
export const setTier = (storageClass: string, location: AdminSchema['SetTier']) => call('PUT', tier(storageClass), location)
export const drainTier = (storageClass: string) => call('POST', `${tier(storageClass)}/drain`)
export const claimTier = (storageClass: string) => call('POST', `${tier(storageClass)}/claim`)
export const removeTier = (storageClass: string) => call('DELETE', tier(storageClass))

export const mirrors = async () => (await call<AdminSchema['Mirrors']>('GET', '/admin/v1/mirrors')).mirrors
export const setMirror = (name: string, mirror: AdminSchema['SetMirror']) => call('PUT', `${remote(name)}/mirror`, mirror)
export const stopMirror = (name: string) => call('DELETE', `${remote(name)}/mirror`)
export const outboxes = async () => (await call<AdminSchema['Outboxes']>('GET', '/admin/v1/outboxes')).outboxes

export const sources = () => call<Source[]>('GET', '/admin/v1/sources')
/** Also pauses or resumes the copy from the source that the bucket has. */
export const setSource = (bucket: string, wish: AdminSchema['SetSource']) => call('PUT', source(bucket), wish)
/** Without `losing`, the server first looks for late writes, which may go on after its answer. */
export const endSource = (bucket: string, losing?: 'force' | 'lose_late_writes') => call('DELETE', `${source(bucket)}${losing ? `?${losing}=true` : ''}`)
