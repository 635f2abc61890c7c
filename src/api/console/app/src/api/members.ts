// API calls for folders and files that users share with each other.
import { callAt, homeAt, placed, placeOf } from './place'
import { request, type Schema } from './request'
import type { FileEntry } from './types'

export type MemberRole = Schema['MemberRole']
export type Member = Schema['MemberJson']
/** `entry` is set if a single file is shared. It is the only entry of its root. */
export type SharedFolder = Schema['SharedFolderJson'] & { entry?: FileEntry }

export const set = (path: string, user: string, role: MemberRole) => callAt('/members/set', path, (path) => ({ path, user, role }))
export const remove = (path: string, user: string) => callAt('/members/remove', path, (path) => ({ path, user }))
export const leave = (root: string) => request('POST', '/shared/leave', { body: { root } })

export const list = (path: string) => callAt('/members/list', path, (path) => ({ path }))

/** Returns the number of members for each of at most 100 paths in the drive with the prefix `home`. */
export const count = async (home: string, paths: string[]) =>
  (await callAt('/members/count', home, () => ({ paths: paths.map((path) => placeOf(path).inner || '/') }))).counts

export const suggest = (query: string, signal: AbortSignal) => request('POST', '/members/suggest', { body: { query }, signal })

/** Returns what others share with this user, the newest first. */
export async function shared(): Promise<SharedFolder[]> {
  const { folders, files } = await request('POST', '/shared/list', { body: {} })
  const all = [...folders, ...files.map((file) => ({ ...file, entry: placed(file.entry as FileEntry, file.root) }))]
  return all.sort((a, b) => Date.parse(b.since) - Date.parse(a.since))
}

export const pathOf = ({ root }: SharedFolder): string => homeAt(root)
