// The drive to which an item belongs. Paths in the page cover all drives: `/:ROOT/a` is in a folder that another user
// shares, all other paths are in the user's own drive. Names cannot contain colons, so no folder of the user's own can
// have such a name. Ids and cursors of the server get the same prefix.
import { call } from './http'
import type { Answer, Body, Only, Route } from './request'
import type { Entry } from './types'

const SHARED = /^\/:(\d+-[0-9a-f]{16})/

export interface Place {
  /** The parameter `root` of operations; empty for the user's own drive. */
  root: string
  /** The server's path, id or cursor in that drive. */
  inner: string
}

export function placeOf(text: string): Place {
  const root = SHARED.exec(text)?.[1] ?? ''
  return { root, inner: root ? text.slice(root.length + 2) : text }
}

/** Returns the prefix of the drive to which a path belongs; empty for the user's own drive. */
export const homeOf = (path: string): string => SHARED.exec(path)?.[0] ?? ''

export const homeAt = (root: string): string => (root ? `/:${root}` : '')

/** Adds the prefix of the drive to all paths, ids and cursors of an answer. */
export function placed<T>(answer: T, root: string): T {
  if (!root) return answer
  const home = homeAt(root)
  const names = ['path', 'id', 'cursor', 'trashed']
  const named = (key: string, value: unknown) => (typeof value === 'string' && names.includes(key) ? home + (value === '/' ? '' : value) : value)
  return JSON.parse(JSON.stringify(answer), named) as T
}

/** Returns an entry of a list that covers several drives, with the prefix of its own. */
export const entryOf = ({ entry, root }: { entry: unknown; root?: string | null }): Entry => placed(entry as Entry, root ?? '')

/** Calls an operation for an item in the drive to which it belongs, which may be another user's. */
export async function callAt<P extends Route<'POST'>, B extends Body<'POST', P>>(
  route: P,
  thing: string,
  body: (inner: string) => Only<B, Body<'POST', P>>,
  signal?: AbortSignal,
): Promise<Answer<'POST', P>> {
  const { root, inner } = placeOf(thing)
  return placed(await call<Answer<'POST', P>>('POST', root ? `${route}?root=${root}` : route, body(inner), signal), root)
}
