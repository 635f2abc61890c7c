// Types of the answers of the drive API.
export interface FileEntry {
  type: 'file'
  id: string
  name: string
  path: string
  rev: string
  size: number
  modified: string
  client_modified: string | null
  mime_type: string
  author: string
  device: string
  revisions: number
}

export interface FolderEntry {
  type: 'folder'
  id: string
  name: string
  path: string
  /** `null` for a folder of a bucket, which is only what keys have in common. The same for its size. */
  created: string | null
  files: number
  folders: number
  bytes: number | null
}

export interface Removed {
  type: 'removed'
  id: string
  path: string
  was: 'file' | 'folder'
}

export type Entry = FileEntry | FolderEntry

export interface ListPage {
  entries: (Entry | Removed)[]
  cursor: string
  has_more: boolean
}

/** The last change of an entry. */
export interface Happening {
  action: 'added' | 'changed' | 'restored' | 'renamed' | 'moved' | 'moved_out' | 'deleted'
  time: string
  entry: Entry | Removed
  former_name: string | null
  author: string | null
}

export interface Revision {
  rev: string
  size: number
  modified: string
  author: string
  author_deleted?: true
  device: string
  reason: string
  label: string | null
  keep_forever: boolean
  is_head: boolean
}

export interface TrashItem {
  trashed: string
  entry: Entry
  path: string
  deleted: string
  /** Missing if an older server answers. */
  expires?: string
}

export type Role = 'view' | 'edit' | 'drop'

export interface ShareLink {
  id: string
  url: string | null
  role: Role
  expires: string | null
  has_password: boolean
  downloads: number
  max_downloads: number | null
  path: string | null
  created: string
}

export interface Account {
  user: string
  display_name: string
  quota: { limit: number | null; used: number; live: number; versions: number; trash: number }
  bucket: string
  /** URL of the S3 API. */
  s3: string
  /** Devices whose deletes are refused. */
  held: HeldDevice[]
}

/** The stored bytes at the end of each day (UTC), oldest first. The last number is that of now. */
export interface Usage {
  days: string[]
  bytes: number[]
  buckets: { name: string; bytes: number[] }[]
}

export interface HeldDevice {
  device: string
  since: string
  entries: number
  of_entries: number
}

/** Numbers of entries that a rewind changed, or would change. */
export interface Rewound {
  restored: number
  moved: number
  removed: number
  reset: number
  lost: number
}

export interface Device {
  id: string
  device: string
  last_used: string
  current: boolean
}

export interface AppPassword {
  id: string
  name: string
  last_used?: string
  /** Only in the answer to its creation. */
  password?: string
}

/** An access key for S3. */
export interface AccessKey {
  access_key: string
  name: string
  enabled: boolean
  created: string
  /** The policy document of a limited key. Without one, and without `iam_user`, the key has all rights of its user. */
  policy?: string
  /** The IAM user that the key belongs to. Its policies apply. */
  iam_user?: string
  expires?: string
  /** The admin who made the key, and so has seen its secret. */
  made_by?: string
}

/** What a limited key may do, as people choose it. */
export interface KeyLimits {
  /** Empty: all buckets. */
  buckets: string[]
  /** Only objects whose names begin with it. */
  prefix: string
  read_only: boolean
}

/** The wish for an access key. Without limits, it gets all rights of its user. */
export interface NewKey extends Partial<KeyLimits> {
  name: string
  expires?: string
}

/** A new access key. Its secret is only in this answer. */
export interface CreatedKey {
  access_key: string
  secret_key: string
}

/** Operations on a user's access keys. */
export interface KeyDoor {
  list: () => Promise<AccessKey[]>
  create: (key: NewKey) => Promise<CreatedKey>
  remove: (accessKey: string) => Promise<unknown>
}
