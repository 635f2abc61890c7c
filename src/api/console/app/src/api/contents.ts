// API calls for the search in the contents of files, and for the text that it reads.
import type { Conditions } from './files'
import { ApiError, exchange } from './http'
import { placed, placeOf } from './place'
import { request, type Answer, type Schema } from './request'
import type { FileEntry } from './types'

const HITS_MAX = 50

/** Without a folder, it searches all that the user may read. A server on which it is turned off finds nothing. */
export async function searchContents(folder: string | undefined, conditions: Conditions, waitsForLines: boolean, signal: AbortSignal) {
  const place = folder === undefined ? undefined : placeOf(folder)
  const query = { root: place?.root || undefined }
  const body = { ...conditions, path: place?.inner, limit: HITS_MAX, wait_for_context: waitsForLines }
  const answer = await request('POST', '/files/search_contents', { query, body, signal }).catch((error: unknown) => {
    if (error instanceof ApiError && error.status === 501) return undefined
    throw error
  })
  const hits = (answer?.hits ?? []).map(({ entry, root, context }) => ({ entry: placed(entry as FileEntry, root ?? ''), context }))
  const lines = Object.fromEntries(hits.flatMap(({ entry, context }) => (context ? [[entry.id, context] as const] : [])))
  const partlySearched = (answer?.partly_searched ?? []).map(({ entry }) => (entry as FileEntry).name)
  return { entries: hits.map(({ entry }) => entry), lines, partlySearched, more: answer?.has_more, isIndexing: answer?.indexing }
}

/** Returns the name of the encoding that the bytes of a text most likely have. */
export type Detect = (content: Uint8Array<ArrayBuffer>) => Promise<string>

/** Without the token of a share link, it needs a session. */
export const detector =
  (token?: string): Detect =>
  async (content) => {
    const address = token ? `/s/${encodeURIComponent(token)}/encoding` : '/account/encoding'
    return (JSON.parse(await exchange('POST', address, new Blob([content]))) as Answer<'POST', '/account/encoding'>).encoding
  }

export type FileText = Schema['FileText']

/** Returns nothing if the server cannot read the file now, or does not search. The browser then reads it by itself. */
export function fileText({ id, rev }: FileEntry): Promise<FileText | undefined> {
  const { root, inner } = placeOf(id)
  return request('GET', '/files/text', { query: { root: root || undefined, path: inner, rev } }).catch(() => undefined)
}
