// API calls for files: the tree, its revisions and its trash.
import { call } from './http'
import { callAt, entryOf, placeOf } from './place'
import { request, type Schema } from './request'
import type { Entry, FileEntry, Rewound, WithoutRemoved } from './types'

const PAGE_ENTRIES = 2000

const existing = <T>(answer: Promise<T>) => answer as Promise<WithoutRemoved<T>>

/** Moves or copies an entry, also to another drive, where it has a new id. */
async function relocate(route: '/files/move' | '/files/copy', from: string, to: string, autorename: boolean): Promise<Entry> {
  const source = placeOf(from)
  const target = placeOf(to)
  // During an upgrade, an older machine would ignore `to_root`. It refuses `to_path`, the alias of `to`.
  const where = target.root === source.root ? { to: target.inner } : { to_path: target.inner, to_root: target.root || 'own' }
  const body = { from: source.inner, ...where, autorename } as Schema['Relocate']
  const entry = await request('POST', route, { query: { root: source.root || undefined }, body })
  return entryOf({ entry, root: target.root })
}

export const list = (path: string, signal?: AbortSignal) => callAt('/files/list', path, (path) => ({ path, limit: PAGE_ENTRIES }), signal)
export const latestCursor = async (path: string) =>
  (await callAt('/files/list/latest_cursor', path, (path) => ({ path, recursive: true }))).cursor
export const listMore = (cursor: string, signal?: AbortSignal) => callAt('/files/list/continue', cursor, (cursor) => ({ cursor }), signal)
export const metadata = (path: string) => existing(callAt('/files/metadata', path, (path) => ({ path })))
export const createFolder = (path: string, autorename = false) => callAt('/files/create_folder', path, (path) => ({ path, autorename }))
export const move = (from: string, to: string, autorename = false) => relocate('/files/move', from, to, autorename)
export const copy = (from: string, to: string, autorename = false) => relocate('/files/copy', from, to, autorename)
export const remove = (path: string) => callAt('/files/delete', path, (path) => ({ path }))

export type SearchKind = Schema['EntryKind']
export type Conditions = Pick<Schema['Search'], 'query' | 'kinds' | 'modified_from' | 'modified_before'>
const bare = (cursor?: string | null) => (cursor ? placeOf(cursor).inner : undefined)

export const search = (path: string, conditions: Conditions, page: { limit: number; cursor?: string | null }, signal?: AbortSignal) =>
  existing(callAt('/files/search', path, (path) => ({ path, ...conditions, limit: page.limit, cursor: bare(page.cursor) }), signal))
export const activity = (path: string, page: { cursor?: string | null }, signal?: AbortSignal) =>
  callAt('/files/activity', path, (path) => ({ path, cursor: bare(page.cursor) }), signal)
export const star = (id: string, starred: boolean) => callAt('/files/star', id, (id) => ({ id, starred }))
export const listStarred = (cursor?: string | null) => existing(request('POST', '/files/list_starred', { body: { cursor, limit: PAGE_ENTRIES } }))
/** Those in spaces and in what others share. */
export const listStarredOfOthers = async () => (await request('POST', '/shared/starred', { body: {} })).items.map(entryOf)
export const recent = (limit: number, signal: AbortSignal) => request('POST', '/files/recent', { body: { limit }, signal })

export const revisions = (path: string, beforeRev?: string) =>
  callAt('/files/list_revisions', path, (path) => ({ path, limit: 50, before_rev: beforeRev }))
export const restore = (path: string, rev: string) => callAt('/files/restore', path, (path) => ({ path, rev }))
export const updateRevision = (path: string, rev: string, change: Pick<Schema['UpdateRevision'], 'keep_forever' | 'label'>) =>
  callAt('/files/update_revision', path, (path) => ({ path, rev, ...change }))
export const deleteRevision = (path: string, rev: string) => callAt('/files/delete_revision', path, (path) => ({ path, rev }))

/** `home` is the prefix of a team space, or empty. */
export const listTrash = (home: string, cursor?: string | null) => existing(callAt('/files/list_trash', home, () => ({ cursor: bare(cursor), limit: 500 })))
/** Without `to`, the entry returns to its former place. */
export const undelete = (trashed: string, to?: string) => callAt('/files/undelete', trashed, (trashed) => ({ trashed, to: to && placeOf(to).inner }))
export const purge = (trashed: string) => callAt('/files/purge', trashed, (trashed) => ({ trashed }))
export const emptyTrash = (home: string) => callAt('/files/purge', home, () => ({ all: true }))

/** Repeats the request until the whole folder is restored. */
export async function rewind(path: string, to: string, preview: boolean): Promise<Rewound> {
  const sum: Rewound = { restored: 0, moved: 0, removed: 0, reset: 0, lost: 0 }
  let cursor: string | null | undefined
  do {
    const done: Schema['Rewound'] = await callAt('/files/rewind', path, (path) => ({ path, to, preview, cursor: bare(cursor) }))
    for (const name of Object.keys(sum) as (keyof Rewound)[]) sum[name] += done[name]
    cursor = done.cursor
  } while (cursor)
  return sum
}

export const allowDeletes = (home: string, device: string) => callAt('/files/mass_delete/allow', home, () => ({ device }))

/** Repeats the request until all deletions are undone. */
export async function undoDeletes(home: string, device: string): Promise<number> {
  let count = 0
  for (;;) {
    const done = await callAt('/files/mass_delete/undo', home, () => ({ device }))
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
