// API calls for the S3 buckets of the signed-in user.
import { ApiError, call, exchange } from './http'

export interface Bucket {
  name: string
  created: string
  objects: number
  versions: number
  /** All versions and unfinished uploads, as they count towards the quota. */
  bytes: number
  /** `revisions` if the bucket is the user's drive. */
  versioning: 'off' | 'enabled' | 'suspended' | 'revisions'
  object_lock: boolean
  public: boolean
}

/** A version of an object, or the mark that it was deleted. */
export interface ObjectVersion {
  key: string
  version: string
  latest: boolean
  deleted: boolean
  size: number
  modified: string
  media_type: string
  tags: { name: string; value: string }[]
  /** The ETag, stored headers and the user's metadata. */
  headers: { name: string; value: string }[]
  retained_until: string | null
  retention: 'governance' | 'compliance' | null
  held: boolean
}

export interface ObjectPage {
  objects: ObjectVersion[]
  /** The keys of folders, which end in a slash. */
  folders: string[]
  next: string | null
}

/** An object, or with a `version` one of its versions. */
export interface Named {
  key: string
  version?: string
}

export interface Deleted {
  key: string
  /** The version that marks the object as deleted. Deleting it restores the object. */
  mark: string | null
  error: string | null
}

/** What the user may do in a folder of a bucket, which may be of somebody else. */
export type Rights = Record<'list' | 'list_versions' | 'upload' | 'delete' | 'delete_versions', boolean>

/** A setting, by its name in S3. */
export type Setting = 'cors' | 'encryption' | 'lifecycle' | 'notification' | 'object-lock' | 'policy' | 'replication' | 'tagging' | 'versioning' | 'website'

const at = (bucket: string, rest = '') => `/account/buckets/${encodeURIComponent(bucket)}${rest}`
const post = <T>(bucket: string, operation: string, body: unknown, signal?: AbortSignal) =>
  call<T>('POST', at(bucket, `/${operation}`), body, signal)

/** The user's own buckets, and the names of those of their team spaces. */
export const allBuckets = () => call<{ buckets: Bucket[]; of_spaces?: string[] }>('GET', '/account/buckets')
export const buckets = async () => (await allBuckets()).buckets
export const createBucket = (bucket: { name: string; versioning: boolean; object_lock: boolean }) => call('POST', '/account/buckets', bucket)
export const deleteBucket = (name: string, withObjects: boolean) => call('DELETE', at(name, withObjects ? '?with_objects=true' : ''))

export const rights = (bucket: string, folder: string) => call<Rights>('GET', at(bucket, `/rights?${new URLSearchParams({ folder })}`))
export const list = (bucket: string, wish: { prefix: string; after?: string; recursive?: boolean; deleted?: boolean }, signal?: AbortSignal) =>
  post<ObjectPage>(bucket, 'list', wish, signal)
export const versions = (bucket: string, key: string, before?: string) =>
  post<{ versions: ObjectVersion[]; has_more: boolean }>(bucket, 'versions', { key, before })
export const remove = async (bucket: string, objects: Named[]) => (await post<{ results: Deleted[] }>(bucket, 'delete', { objects })).results
/** Restores a deleted object, or makes an older version the latest one. */
export const restore = (bucket: string, object: Named) => post(bucket, 'restore', object)
export const link = async (bucket: string, object: Named & { seconds: number }) => (await post<{ url: string }>(bucket, 'link', object)).url

/** Returns the URL of an object's content, to display it (`inline`) or to save it. */
export function objectAddress(bucket: string, { key, version }: Named, inline = false): string {
  return at(bucket, `/object?${new URLSearchParams({ key, ...(version && { version }), ...(inline && { inline: 'true' }) })}`)
}

export const uploadAddressOf = (bucket: string) => at(bucket, '/upload')

/** Returns the document of a setting, or an empty text if it was never made. */
export async function setting(bucket: string, name: Setting): Promise<string> {
  try {
    return await exchange('GET', at(bucket, `/settings/${name}`))
  } catch (error) {
    if (error instanceof ApiError && error.status === 404) return ''
    throw error
  }
}

/** Replaces a setting, or removes it if the document is empty. */
export const set = (bucket: string, name: Setting, document: string) =>
  document ? exchange('PUT', at(bucket, `/settings/${name}`), document) : exchange('DELETE', at(bucket, `/settings/${name}`))
