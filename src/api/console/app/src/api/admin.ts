// API calls for administrators of users and buckets, with the functions of `onggi admin`.
import { call } from './http'
import type { CreatedKey, KeyDoor, Usage } from './types'

export interface User {
  id: number
  name: string
  admin: boolean
  enabled: boolean
  quota_bytes: number | null
}

export interface NewUser {
  name: string
  admin: boolean
  quota_bytes: number | null
  password?: string
}

export type UserChange = { enabled: boolean } | { password: string } | { quota_bytes: number } | { remove_quota: true }

export interface Bucket {
  name: string
  owner: string
  objects: number
  versions: number
  bytes: number
  /** Over the last 30 days. Negative if it shrank. */
  growth_bytes?: number
  quota_bytes: number | null
  /** `revisions` if the bucket is the user's drive. */
  versioning: string
}

/** Progress of copying the files of a user who will be deleted to another user. */
export interface Handover {
  folder: string
  files: number
  files_done: number
  done: boolean
  problem: string | null
}

const named = (name: string) => `/admin/v1/users/${encodeURIComponent(name)}`

export const usage = (name: string) => call<Usage>('GET', `${named(name)}/usage`)
/** Returns the stored bytes of all users at the end of each day, oldest first. The last ones are those of now. */
export const totalUsage = () => call<{ first_day_ms: number; bytes: number[] }>('GET', '/admin/v1/usage')
export const setBucketQuota = (name: string, quota_bytes: number | null) => call('PATCH', `/admin/v1/buckets/${encodeURIComponent(name)}`, { quota_bytes })
export const createUser = (user: NewUser) => call<User>('POST', '/admin/v1/users', user)
export const updateUser = (name: string, change: UserChange) => call<User>('PATCH', named(name), change)
export const deleteUser = (name: string, withFiles: boolean) => call('DELETE', `${named(name)}${withFiles ? '?with_files=true' : ''}`)
/** Starts or continues the copy. The answer comes when it is done, or after some seconds. */
export const handOver = (name: string, to: string) => call<Handover>('POST', `${named(name)}/handover`, { to })

export async function users(): Promise<User[]> {
  return (await call<{ users: User[] }>('GET', '/admin/v1/users')).users
}

export async function buckets(): Promise<Bucket[]> {
  return (await call<{ buckets: Bucket[] }>('GET', '/admin/v1/buckets')).buckets
}

/** A webhook that gets the events of buckets. */
export interface Target {
  name: string
  url: string
  waiting: number
  dropped: number
  problem: string | null
}

const TARGETS = '/admin/v1/notification-targets'
export const targets = async () => (await call<{ targets: Target[] }>('GET', TARGETS)).targets
/** Replaces the address and the token of a target that has this name. */
export const addTarget = (target: { name: string; url: string; token?: string }) => call('POST', TARGETS, target)
export const removeTarget = (name: string) => call('DELETE', `${TARGETS}/${encodeURIComponent(name)}`)

/** Holds on each machine. A rate of `null` has no limit. */
export interface RateLimit {
  kind: 'user' | 'key' | 'bucket'
  name: string
  requests_per_second: number | null
  bytes_per_second: number | null
}

const RATE_LIMITS = '/admin/v1/rate-limits'
export const rateLimits = async () => (await call<{ limits: RateLimit[] }>('GET', RATE_LIMITS)).limits
/** Replaces both rates. Without either, it removes the limit. */
export const setRateLimit = (limit: RateLimit) => call('POST', RATE_LIMITS, limit)

interface Key {
  access_key: string
  description: string
  enabled: boolean
  created_ms: number
  policy?: string
  iam_user?: string
  made_by?: string
  expires_ms?: number
}

const time = (ms: number) => new Date(ms).toISOString()

/** Operations on the access keys of one user. */
export const keysOf = (name: string): KeyDoor => ({
  list: async () => {
    const { keys } = await call<{ keys: Key[] }>('GET', `${named(name)}/keys`)
    return keys.map(({ description, created_ms, expires_ms, ...key }) => ({
      ...key,
      name: description,
      created: time(created_ms),
      expires: expires_ms === undefined ? undefined : time(expires_ms),
    }))
  },
  create: ({ name: description, expires, ...limits }) =>
    call<CreatedKey>('POST', `${named(name)}/keys`, { description, ...limits, expires_ms: expires && Date.parse(expires) }),
  remove: (key) => call('DELETE', `/admin/v1/keys/${encodeURIComponent(key)}`),
})
