// API calls for folders and files that users share with each other.
import { call } from './http'
import { callAt, homeAt, placed, placeOf } from './place'
import type { FileEntry } from './types'

export type MemberRole = 'viewer' | 'editor' | 'manager'

export interface Member {
  user: string
  role: MemberRole
}

export interface SharedFolder {
  root: string
  name: string
  owner: string
  /** Set for a whole team space. */
  space?: true
  role: MemberRole
  /** The team that has this role, unless the user has it. */
  team?: string
  since: string
  /** Set if a single file is shared. It is the only entry of its root. */
  entry?: FileEntry
}

export const set = (path: string, user: string, role: MemberRole) => callAt<Member>('/members/set', path, (path) => ({ path, user, role }))
export const remove = (path: string, user: string) => callAt('/members/remove', path, (path) => ({ path, user }))
export const leave = (root: string) => call('POST', '/shared/leave', { root })

export const list = (path: string) => callAt<{ members: Member[]; teams: { team: string; role: MemberRole }[] }>('/members/list', path, (path) => ({ path }))

/** Returns the number of members for each of at most 100 paths. */
export const count = async (paths: string[]) => (await call<{ counts: number[] }>('POST', '/members/count', { paths })).counts

export const suggest = (query: string, signal: AbortSignal) => call<Record<'users' | 'teams', string[]>>('POST', '/members/suggest', { query }, signal)

/** Returns what others share with this user, the newest first. */
export async function shared(): Promise<SharedFolder[]> {
  const { folders, files } = await call<Record<'folders' | 'files', SharedFolder[]>>('POST', '/shared/list', {})
  const all = [...folders, ...files.map((file) => ({ ...file, entry: placed(file.entry, file.root) }))]
  return all.sort((a, b) => Date.parse(b.since) - Date.parse(a.since))
}

export const pathOf = ({ root }: SharedFolder): string => homeAt(root)
export const isShared = (path: string): boolean => placeOf(path).root !== ''
