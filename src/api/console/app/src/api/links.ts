// API calls for share links.
import { callAt, placeOf } from './place'
import type { Schema } from './request'
import type { ShareLink } from './types'

export type NewLink = Schema['Terms'] & Pick<Schema['CreateLink'], 'role'> & { path: string }

export const create = (link: NewLink) => callAt('/links/create', link.path, (path) => ({ ...link, path }))
/** Fields that are left out stay as they are, and `null` removes a restriction. */
export const update = (id: string, terms: Schema['Terms']) => callAt('/links/update', id, (id) => ({ id, ...terms }))
export const revoke = (id: string) => callAt('/links/revoke', id, (id) => ({ id }))

const PAGES_MAX = 10

/** Returns the links of an entry. For the top of a drive or a space, it returns all links there. */
export async function list(path: string): Promise<ShareLink[]> {
  const all: ShareLink[] = []
  let cursor: string | null | undefined
  for (let pages = 0; pages < PAGES_MAX && cursor !== null; pages++) {
    const page: Schema['LinkPage'] = await callAt('/links/list', path, (inner) => ({ path: inner || undefined, cursor }))
    all.push(...page.links)
    cursor = page.cursor ? placeOf(page.cursor).inner : null
  }
  return all
}
