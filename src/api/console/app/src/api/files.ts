// API calls for files: the tree, its revisions and its trash.
import { ApiError, call } from './http'
import { callAt, placeOf } from './place'
import type { Entry, FileEntry, Happening, ListPage, Revision, Rewound, TrashItem } from './types'

const PAGE_ENTRIES = 2000

const post = <T>(operation: string, body: unknown, signal?: AbortSignal) => call<T>('POST', `/files/${operation}`, body, signal)

const ask = <T>(operation: string, thing: string, body: (inner: string) => unknown, signal?: AbortSignal) => callAt<T>(`/files/${operation}`, thing, body, signal)

/** Moves or copies an entry within a drive. Refused between drives, where the content would have to be stored again. */
function relocate(operation: string, from: string, to: string, autorename: boolean): Promise<Entry> {
  const target = placeOf(to)
  if (target.root !== placeOf(from).root) throw new ApiError(400, 'elsewhere', '')
  return ask(operation, from, (inner) => ({ from: inner, to: target.inner, autorename }))
}

export const list = (path: string, signal?: AbortSignal) => ask<ListPage>('list', path, (path) => ({ path, limit: PAGE_ENTRIES }), signal)
export const latestCursor = async (path: string) =>
  (await ask<{ cursor: string }>('list/latest_cursor', path, (path) => ({ path, recursive: true }))).cursor
export const listMore = (cursor: string, signal?: AbortSignal) => ask<ListPage>('list/continue', cursor, (cursor) => ({ cursor }), signal)
export const metadata = (path: string) => ask<Entry>('metadata', path, (path) => ({ path }))
export const createFolder = (path: string, autorename = false) => ask<Entry>('create_folder', path, (path) => ({ path, autorename }))
export const move = async (from: string, to: string, autorename = false) => relocate('move', from, to, autorename)
export const copy = async (from: string, to: string, autorename = false) => relocate('copy', from, to, autorename)
export const remove = (path: string) =>
  ask<{ trashed: string | null; entry: Entry }>('delete', path, (path) => ({ path }))

export type SearchKind = 'folder' | 'image' | 'video' | 'audio' | 'pdf' | 'document'
export interface Conditions {
  query: string
  kinds?: SearchKind[]
  modified_from?: string
  modified_before?: string
}
type Paged<T> = T & { cursor: string | null }
const bare = (cursor?: string | null) => (cursor ? placeOf(cursor).inner : undefined)

export const search = (path: string, conditions: Conditions, page: { limit: number; cursor?: string | null }, signal?: AbortSignal) =>
  ask<Paged<{ entries: Entry[] }>>('search', path, (path) => ({ path, ...conditions, limit: page.limit, cursor: bare(page.cursor) }), signal)
export const activity = (path: string, page: { files_only?: boolean; cursor?: string | null }, signal?: AbortSignal) =>
  ask<Paged<{ events: Happening[] }>>('activity', path, (path) => ({ path, files_only: page.files_only, cursor: bare(page.cursor) }), signal)
export const star = (id: string, starred: boolean) => post<unknown>('star', { id, starred })
export const listStarred = (cursor?: string | null) => post<Paged<{ entries: Entry[] }>>('list_starred', { cursor, limit: PAGE_ENTRIES })

export const revisions = (path: string, beforeRev?: string) =>
  ask<{ entries: Revision[]; has_more: boolean }>('list_revisions', path, (path) => ({ path, limit: 50, before_rev: beforeRev }))
export const restore = (path: string, rev: string) => ask<FileEntry>('restore', path, (path) => ({ path, rev }))
export const updateRevision = (path: string, rev: string, change: { keep_forever?: boolean; label?: string }) =>
  ask<unknown>('update_revision', path, (path) => ({ path, rev, ...change }))
export const deleteRevision = (path: string, rev: string) => ask<FileEntry>('delete_revision', path, (path) => ({ path, rev }))

/** `home` is the prefix of a team space, or empty. */
export const listTrash = (home: string, cursor?: string) =>
  ask<{ items: TrashItem[]; cursor: string; has_more: boolean }>('list_trash', home, () => ({ cursor: bare(cursor), limit: 500 }))
export const undelete = (trashed: string) => ask<Entry>('undelete', trashed, (trashed) => ({ trashed }))
export const purge = (trashed: string) => ask<unknown>('purge', trashed, (trashed) => ({ trashed }))
export const emptyTrash = (home: string) => ask<unknown>('purge', home, () => ({ all: true }))

/** Repeats the request until the whole folder is restored. */
export async function rewind(path: string, to: string, preview: boolean): Promise<Rewound> {
  const sum: Rewound = { restored: 0, moved: 0, removed: 0, reset: 0, lost: 0 }
  let cursor: string | null | undefined
  do {
    const done: Rewound & { cursor: string | null } = await ask('rewind', path, (path) => ({ path, to, preview, cursor: bare(cursor) }))
    for (const name of Object.keys(sum) as (keyof Rewound)[]) sum[name] += done[name]
    cursor = done.cursor
  } while (cursor)
  return sum
}

export const allowDeletes = (home: string, device: string) => ask<unknown>('mass_delete/allow', home, () => ({ device }))

/** Repeats the request until all deletions are undone. */
export async function undoDeletes(home: string, device: string): Promise<number> {
  let count = 0
  for (;;) {
    const done = await ask<{ entries: number; has_more: boolean }>('mass_delete/undo', home, () => ({ device }))
    count += done.entries
    if (!done.has_more) return count
  }
}

/** Returns the query parameters that identify an item and its drive. */
export function naming(thing: string, name: 'path' | 'cursor' = 'path'): URLSearchParams {
  const { root, inner } = placeOf(thing)
  return new URLSearchParams({ [name]: inner, ...(root && { root }) })
}

export const eventsAddress = (cursor: string) => `/files/events?${naming(cursor, 'cursor')}`

/** Returns the URL of a file's content, to display it (`inline`) or to save it. `path` may also be an id. */
export function contentAddress(path: string, options: { rev?: string; inline?: boolean } = {}): string {
  const query = naming(path)
  if (options.rev) query.set('rev', options.rev)
  if (options.inline) query.set('inline', 'true')
  return `/files/download?${query}`
}

export const officeEndings = async () => (await call<{ endings: string[] }>('GET', '/files/office/types')).endings
export const officeAddress = (id: string) => `/files/office?${naming(id)}`

/** The URL has the id instead of the path, so that a renamed picture is not loaded again. */
export const thumbnailAddress = ({ id, rev }: FileEntry, size: 'small' | 'large') => `/files/thumbnail?${naming(id)}&rev=${rev}&size=${size}`

/** Returns the URL of a folder as a ZIP archive. */
export const archiveAddress = (path: string) => `/files/download_zip?${naming(path)}`
