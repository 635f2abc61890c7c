// API calls for the S3 buckets of the signed-in user.
import { ApiError, exchange } from './http'
import { request, type Schema } from './request'

export type Bucket = Schema['Bucket']
/** A version of an object, or the mark that it was deleted. */
export type ObjectVersion = Schema['Object']
export type ObjectPage = Schema['ObjectPage']
/** An object, or with a `version` one of its versions. */
export type Named = Schema['ObjectVersion']
export type Deleted = Schema['DeletedObject']
/** What the user may do in a folder of a bucket, which may be of somebody else. */
export type Rights = Schema['BucketRights']

/** A setting, by its name in S3. */
export type Setting = 'cors' | 'encryption' | 'lifecycle' | 'notification' | 'object-lock' | 'policy' | 'replication' | 'tagging' | 'versioning' | 'website'

const at = (bucket: string, rest = '') => `/account/buckets/${encodeURIComponent(bucket)}${rest}`

/** The user's own buckets, and the names of those of their team spaces. */
export const allBuckets = () => request('GET', '/account/buckets')
export const buckets = async () => (await allBuckets()).buckets
export const createBucket = (body: Pick<Schema['CreateBucket'], 'name' | 'versioning' | 'object_lock'>) => request('POST', '/account/buckets', { body })
export const deleteBucket = (bucket: string, withObjects: boolean) =>
  request('DELETE', '/account/buckets/{bucket}', { path: { bucket }, query: withObjects ? { with_objects: true } : {} })

export const rights = (bucket: string, folder: string) => request('GET', '/account/buckets/{bucket}/rights', { path: { bucket }, query: { folder } })
export const list = (bucket: string, body: Schema['ListObjects'], signal?: AbortSignal) =>
  request('POST', '/account/buckets/{bucket}/list', { path: { bucket }, body, signal })
export const versions = (bucket: string, key: string, before?: string) =>
  request('POST', '/account/buckets/{bucket}/versions', { path: { bucket }, body: { key, before } })
export const remove = async (bucket: string, objects: Named[]) =>
  (await request('POST', '/account/buckets/{bucket}/delete', { path: { bucket }, body: { objects } })).results
/** Restores a deleted object, or makes an older version the latest one. */
export const restore = (bucket: string, body: Named) => request('POST', '/account/buckets/{bucket}/restore', { path: { bucket }, body })
export const link = async (bucket: string, body: Schema['LinkToObject']) =>
  (await request('POST', '/account/buckets/{bucket}/link', { path: { bucket }, body })).url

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
