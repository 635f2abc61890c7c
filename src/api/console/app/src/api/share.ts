// API calls for visitors with a share link, who need no account.
import { request, type Schema } from './request'
import type { FileEntry } from './types'

export type Shared = Schema['SharedPage']

const base = (token: string) => `/s/${encodeURIComponent(token)}`

export const unlock = (token: string, password: string) => request('POST', '/s/{token}/unlock', { path: { token }, body: { password } })
export const list = (token: string, path: string, cursor?: string | null) => request('POST', '/s/{token}/list', { path: { token }, body: { path, cursor } })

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
