// API calls for share links.
import { callAt, placeOf } from './place'
import type { Role, ShareLink } from './types'

export interface NewLink {
  path: string
  role: Role
  expires?: string
  password?: string
  max_downloads?: number
}

export const create = (link: NewLink) => callAt<ShareLink>('/links/create', link.path, (path) => ({ ...link, path }))
/** Fields that are left out stay as they are, and `null` removes a restriction. */
export const update = (id: string, terms: { expires?: string | null; password?: string | null; max_downloads?: number | null }) =>
  callAt<ShareLink>('/links/update', id, (id) => ({ id, ...terms }))
export const revoke = (id: string) => callAt('/links/revoke', id, (id) => ({ id }))

const PAGES_MAX = 10

export async function list(path?: string): Promise<ShareLink[]> {
  const all: ShareLink[] = []
  let cursor: string | null | undefined
  for (let pages = 0; pages < PAGES_MAX && cursor !== null; pages++) {
    const page: { links: ShareLink[]; cursor: string | null } = await callAt('/links/list', path ?? '', (inner) => ({ path: path && inner, cursor }))
    all.push(...page.links)
    cursor = page.cursor && placeOf(page.cursor).inner
  }
  return all
}
