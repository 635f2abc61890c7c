// The page's names for the documents of the drive API, and the types that it derives from them.
import type { Schema } from './request'

/** A file of a drive, a file behind a share link, or an object of a bucket. Only the first has an author and comments. */
export type FileEntry = { type: 'file' } & Pick<Schema['FileJson'], 'id' | 'name' | 'path' | 'rev' | 'size' | 'modified' | 'client_modified' | 'mime_type'> &
  Partial<Pick<Schema['FileJson'], 'author' | 'author_deleted' | 'by_visitor' | 'comments'>>

/** A folder of a bucket, which is only what keys have in common, has neither a time nor a size. */
export type FolderEntry = { type: 'folder' } & Pick<Schema['FolderJson'], 'id' | 'name' | 'path'> & Partial<Pick<Schema['FolderJson'], 'created' | 'bytes'>>

export type Removed = { type: 'removed' } & Schema['RemovedJson']
export type Entry = FileEntry | FolderEntry

/** An answer whose entries exist. The description has one type for all entries, but only changes list removed ones. */
export type WithoutRemoved<T> = T extends Removed ? never : T extends object ? { [Field in keyof T]: WithoutRemoved<T[Field]> } : T

export type ListPage = Schema['PageJson']
/** The last change of an entry. */
export type Happening = Schema['EventJson']
export type Revision = Schema['RevisionJson']
export type TrashItem = WithoutRemoved<Schema['TrashJson']>
export type Role = Schema['Role']
export type ShareLink = Schema['LinkJson']
export type Account = Schema['AccountJson']
export type Usage = Schema['Usage']
export type HeldDevice = Schema['HeldDevice']
/** Numbers of entries that a rewind changed, or would change. */
export type Rewound = Omit<Schema['Rewound'], 'cursor'>
export type Device = Schema['SignIn']
export type AppPassword = Schema['AppPassword']
export type CreatedAppPassword = Schema['CreatedAppPassword']
export type AccessKey = Schema['AccessKey']
export type NewKey = Schema['CreateAccessKey']
export type CreatedKey = Schema['CreatedAccessKey']

/** What a limited key may do, as people choose it. */
export type KeyLimits = Required<Pick<NewKey, 'buckets' | 'prefix' | 'read_only'>>

/** Operations on a user's access keys. */
export interface KeyDoor {
  list: () => Promise<AccessKey[]>
  create: (key: NewKey) => Promise<CreatedKey>
  remove: (accessKey: string) => Promise<unknown>
}
