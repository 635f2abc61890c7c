// Destinations of uploads: the drive of the signed-in user, a share link, or a bucket.
import { uploadAddressOf } from '../api/buckets'
import * as files from '../api/files'
import { ApiError } from '../api/http'
import { uploadAddress } from '../api/share'
import type { OnConflict } from './transfer'

export interface Door {
  /** Files are sent to this URL. The URLs of sessions are below it. */
  address: string
  /** The user who uploads, because several people may use the same browser. */
  person: string
  /** Whether a file that is replaced is kept as a version. */
  keepsVersions: boolean
  /** Returns what the URL says about a new file. */
  queryOf: (path: string, file: File, onConflict: OnConflict) => URLSearchParams
  /** Returns headers that prove the contents of a small file. */
  proofOf?: (file: File) => Promise<Record<string, string>>
  /** Whether the name exists, and the user has to decide what happens. */
  isTaken: (path: string) => Promise<boolean>
  makeFolder: (path: string) => Promise<void>
}

function queryOf(path: string, file: File, onConflict: OnConflict): URLSearchParams {
  const query = files.naming(path)
  query.set('mode', onConflict === 'replace' ? 'overwrite' : 'add')
  query.set('autorename', String(onConflict === 'keep both'))
  query.set('client_modified', new Date(file.lastModified).toISOString())
  return query
}

export const ownDrive = (user: string): Door => ({
  address: '/files/upload',
  person: user,
  keepsVersions: true,
  queryOf,
  isTaken: (path) => unless('not_found', files.metadata(path)),
  makeFolder: async (path) => void (await unless('exists', files.createFolder(path))),
})

/** The role of the link decides about existing names. Folders are created with the files in them. */
export const byLink = (token: string): Door => ({
  address: uploadAddress(token),
  person: '',
  keepsVersions: true,
  queryOf,
  isTaken: async () => false,
  makeFolder: async () => {},
})

const ifExists: Record<OnConflict, string> = { ask: 'refuse', replace: 'replace', 'keep both': 'rename' }

/** A path is a key with a slash before it. Folders exist by the files in them. The server checks names at the beginning. */
export const intoBucket = (user: string, bucket: string, keepsVersions: boolean): Door => ({
  address: uploadAddressOf(bucket),
  person: user,
  keepsVersions,
  queryOf: (path, _, onConflict) => new URLSearchParams({ key: path.slice(1), if_exists: ifExists[onConflict] }),
  proofOf: async (file): Promise<Record<string, string>> => {
    // Browsers compute no hashes for a page over plain HTTP.
    if (!isSecureContext) return {}
    const digest = new Uint8Array(await crypto.subtle.digest('SHA-256', await file.arrayBuffer()))
    return { 'X-Amz-Checksum-Sha256': btoa(String.fromCharCode(...digest)) }
  },
  isTaken: async () => false,
  makeFolder: async () => {},
})

async function unless(code: string, asked: Promise<unknown>): Promise<boolean> {
  try {
    await asked
    return true
  } catch (error) {
    if (error instanceof ApiError && error.code === code) return false
    throw error
  }
}
