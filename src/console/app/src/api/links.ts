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

export async function list(path?: string): Promise<ShareLink[]> {
  return (await call<{ links: ShareLink[] }>('POST', '/links/list', { path })).links
}
