// Sessions of unfinished uploads. If the user selects the same file again, its upload continues, also after a crash.
// Invariant: the stored data gives no access without signing in. For visitors it contains the URL of the share link,
// which is also in the browser's history.
import type { Door } from './door'
import type { OnConflict } from './transfer'

const KEY = 'onggi.uploads'
/** The server deletes a session after a week without writes. */
const KEPT_MS = 7 * 24 * 3600 * 1000
const KEPT_MAX = 500

export interface Remembered {
  session: string
  person: string
  path: string
  size: number
  modified: number
  /** What the session does if the file exists. This cannot be changed after it was created. */
  onConflict: OnConflict
  at: number
}

export const sameFile = (kept: Remembered, path: string, file: File): boolean =>
  kept.path === path && kept.size === file.size && kept.modified === file.lastModified

export const isAt = (kept: Remembered, { address, person }: Door): boolean =>
  kept.person === person && kept.session.startsWith(`${address}/`)

/** Returns the sessions of one user at one destination. */
export const unfinished = (door: Door): Remembered[] => all().filter((kept) => isAt(kept, door))

function all(): Remembered[] {
  try {
    const kept = JSON.parse(localStorage.getItem(KEY) ?? '[]') as Remembered[]
    return kept.filter((upload) => upload.at > Date.now() - KEPT_MS)
  } catch {
    return []
  }
}

export function recall(door: Door, path: string, file: File): Remembered | undefined {
  return unfinished(door).find((kept) => sameFile(kept, path, file))
}

export function remember(upload: Remembered): void {
  const others = all().filter((kept) => kept.session !== upload.session)
  save([...others, upload].slice(-KEPT_MAX))
}

export function forget(session: string): void {
  save(all().filter((kept) => kept.session !== session))
}

function save(uploads: Remembered[]): void {
  try {
    localStorage.setItem(KEY, JSON.stringify(uploads))
  } catch {
    // If the storage is full or disabled, the upload continues, but cannot be resumed after a crash.
  }
}
