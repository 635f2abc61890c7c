// API calls for visitors with a share link, who need no account.
import { call } from './http'
import type { Entry, FileEntry, Role } from './types'

export interface Shared {
  entry: Entry
  role: Role
  /** Only for the role `drop`. */
  owner?: string
  entries: Entry[]
  cursor: string
  has_more: boolean
}

const base = (token: string) => `/s/${encodeURIComponent(token)}`

export const unlock = (token: string, password: string) => call('POST', `${base(token)}/unlock`, { password })
export const list = (token: string, path: string, cursor?: string) => call<Shared>('POST', `${base(token)}/list`, { path, cursor })

export function contentAddress(token: string, path: string, inline: boolean): string {
  const query = new URLSearchParams({ path })
  if (inline) query.set('inline', 'true')
  return `${base(token)}/download?${query}`
}

export const thumbnailAddress = (token: string, { path, rev }: FileEntry, size: 'small' | 'large') =>
  // The revision only makes the browser load a changed picture again.
  `${base(token)}/thumbnail?${new URLSearchParams({ path, size })}#${rev}`

/** Whether the file can be read without using up a limit of downloads. Links with a limit ignore ranges. */
export const isUnlimited = (token: string, path: string): Promise<boolean> =>
  fetch(contentAddress(token, path, true), { method: 'HEAD', headers: { Range: 'bytes=0-0' } }).then(({ status }) => status === 206, () => false)

export const archiveAddress = (token: string, path: string) => `${base(token)}/download_zip?${new URLSearchParams({ path })}`

export const uploadAddress = (token: string) => `${base(token)}/upload`
