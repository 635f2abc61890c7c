// API calls for share links.
import { call } from './http'
import type { Role, ShareLink } from './types'

export interface NewLink {
  path: string
  role: Role
  expires?: string
  password?: string
  max_downloads?: number
}

export const create = (link: NewLink) => call<ShareLink>('POST', '/links/create', link)
/** Fields that are left out stay as they are, and `null` removes a restriction. */
export const update = (id: string, terms: { expires?: string | null; password?: string | null; max_downloads?: number | null }) =>
  call<ShareLink>('POST', '/links/update', { id, ...terms })
export const revoke = (id: string) => call('POST', '/links/revoke', { id })

const PAGES_MAX = 10

export async function list(path?: string): Promise<ShareLink[]> {
  const all: ShareLink[] = []
  let cursor: string | null | undefined
  for (let pages = 0; pages < PAGES_MAX && cursor !== null; pages++) {
    const page: { links: ShareLink[]; cursor: string | null } = await call('POST', '/links/list', { path, cursor })
    all.push(...page.links)
    cursor = page.cursor
  }
  return all
}
