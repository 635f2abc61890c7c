// API calls for administrators of users and buckets, with the functions of `onggi admin`.
import { call } from './http'
import type { AdminSchema } from './request'
import type { KeyDoor } from './types'

export type User = AdminSchema['User']
export type NewUser = AdminSchema['CreateUser']
export type UserChange = AdminSchema['UpdateUser']
export type Bucket = AdminSchema['Bucket']
/** Progress of copying the files of a user who will be deleted to another user. */
export type Handover = AdminSchema['Handover']

const named = (name: string) => `/admin/v1/users/${encodeURIComponent(name)}`

export const usage = (name: string) => call<AdminSchema['Usage']>('GET', `${named(name)}/usage`)
/** Returns the stored bytes of all users at the end of each day, oldest first. The last ones are those of now. */
export const totalUsage = () => call<AdminSchema['TotalUsage']>('GET', '/admin/v1/usage')
export const setBucketQuota = (name: string, quota_bytes: number | null) =>
  call('PATCH', `/admin/v1/buckets/${encodeURIComponent(name)}`, { quota_bytes } satisfies AdminSchema['UpdateBucket'])
export const setBucketClass = (name: string, storage_class: string) =>
  call('POST', `/admin/v1/buckets/${encodeURIComponent(name)}/storage-class`, { storage_class } satisfies AdminSchema['SetBucketClass'])
export const createUser = (user: NewUser) => call<User>('POST', '/admin/v1/users', user)
export const updateUser = (name: string, change: UserChange) => call<User>('PATCH', named(name), change)
export const deleteUser = (name: string, withFiles: boolean) => call('DELETE', `${named(name)}${withFiles ? '?with_files=true' : ''}`)
/** Starts or continues the copy. The answer comes when it is done, or after some seconds. */
export const handOver = (name: string, to: string) => call<Handover>('POST', `${named(name)}/handover`, { to } satisfies AdminSchema['HandOver'])

export async function users(): Promise<User[]> {
  return (await call<AdminSchema['Users']>('GET', '/admin/v1/users')).users
}

export async function buckets(): Promise<Bucket[]> {
  return (await call<AdminSchema['Buckets']>('GET', '/admin/v1/buckets')).buckets
}

/** A webhook that gets the events of buckets. */
export type Target = AdminSchema['NotificationTarget']

const TARGETS = '/admin/v1/notification-targets'
export const targets = async () => (await call<AdminSchema['NotificationTargets']>('GET', TARGETS)).targets
/** Replaces a target of the same name and kind. */
export const addTarget = (target: AdminSchema['AddNotificationTarget']) => call('POST', TARGETS, target)
export const removeTarget = (id: string) => call('DELETE', `${TARGETS}/${encodeURIComponent(id)}`)

/** Holds on each machine. A rate of `null` has no limit. */
export type RateLimit = AdminSchema['RateLimit']

const RATE_LIMITS = '/admin/v1/rate-limits'
export const rateLimits = async () => (await call<AdminSchema['RateLimits']>('GET', RATE_LIMITS)).limits
/** Replaces both rates. Without either, it removes the limit. */
export const setRateLimit = (limit: AdminSchema['SetRateLimit']) => call('POST', RATE_LIMITS, limit)

const time = (ms: number) => new Date(ms).toISOString()

/** Operations on the access keys of one user. */
export const keysOf = (name: string): KeyDoor => ({
  list: async () => {
    const { keys } = await call<AdminSchema['Keys']>('GET', `${named(name)}/keys`)
    return keys.map(({ description, created_ms, expires_ms, ...key }) => ({
      ...key,
      name: description,
      created: time(created_ms),
      expires: expires_ms === undefined ? undefined : time(expires_ms),
    }))
  },
  create: ({ name: description, expires, ...limits }) =>
    call<AdminSchema['CreatedKey']>('POST', `${named(name)}/keys`, {
      description,
      ...limits,
      // `expires` is never an empty text.
      expires_ms: (expires && Date.parse(expires)) as number | null | undefined,
    } satisfies AdminSchema['CreateKey']),
  remove: (key) => call('DELETE', `/admin/v1/keys/${encodeURIComponent(key)}`),
})
