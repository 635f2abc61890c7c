// API call for the search in the contents of files.
import type { Conditions } from './files'
import { ApiError, call } from './http'
import { placed, placeOf } from './place'
import type { FileEntry } from './types'

const HITS_MAX = 50

interface Answer {
  hits: { entry: FileEntry; root: string | null; context: string | null }[]
  has_more: boolean
  indexing: boolean
}

/** Without a folder, it searches all that the user may read. A server on which it is turned off finds nothing. */
export async function searchContents(folder: string | undefined, conditions: Conditions, waitsForLines: boolean, signal: AbortSignal) {
  const place = folder === undefined ? undefined : placeOf(folder)
  const address = `/files/search_contents${place?.root ? `?root=${place.root}` : ''}`
  const asked = { ...conditions, path: place?.inner, limit: HITS_MAX, wait_for_context: waitsForLines }
  const answer = await call<Answer>('POST', address, asked, signal).catch((error: unknown) => {
    if (error instanceof ApiError && error.status === 501) return undefined
    throw error
  })
  const hits = (answer?.hits ?? []).map(({ entry, root, context }) => ({ entry: placed(entry, root ?? ''), context }))
  const lines = Object.fromEntries(hits.flatMap(({ entry, context }) => (context ? [[entry.id, context] as const] : [])))
  return { entries: hits.map(({ entry }) => entry), lines, more: answer?.has_more, isIndexing: answer?.indexing }
}
