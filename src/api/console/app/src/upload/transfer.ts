// Uploads one file: a small one in one request, a large one in chunks of a session that can be resumed.
// This is an implementation of our own, with the server's own protocol (docs/files/clients.md).
import { ApiError, call, errorOf } from '../api/http'
import type { Door } from './door'
import { forget, recall, remember } from './remembered'
import { send, type Answer } from './request'

export const CHUNK_BYTES = 8 * 1024 * 1024
/** The status of a cancelled session in Google's protocol. */
const GIVEN_UP = 499

/** What to do with an existing file: refuse the upload, create a new revision, or use another name. */
export type OnConflict = 'ask' | 'replace' | 'keep both'

export interface Transfer {
  door: Door
  file: File
  path: string
  onConflict: OnConflict
  signal: AbortSignal
  progress: (bytes: number) => void
}

export function transferred(transfer: Transfer): Promise<void> {
  return transfer.file.size > CHUNK_BYTES ? inChunks(transfer) : atOnce(transfer)
}

/** Cancels a session, so that the server frees its data. It is forgotten only after the server has answered. */
export async function abandon(session: string): Promise<void> {
  try {
    await call('DELETE', session)
  } catch (error) {
    const over = error instanceof ApiError && [404, 410, GIVEN_UP].includes(error.status)
    if (!over) throw error
  }
  forget(session)
}

function address({ door, file, path, onConflict }: Transfer, uploadType: 'media' | 'resumable'): string {
  const query = door.queryOf(path, file, onConflict)
  query.set('uploadType', uploadType)
  return `${door.address}?${query}`
}

async function atOnce(transfer: Transfer): Promise<void> {
  const answer = await send({
    method: 'POST',
    url: address(transfer, 'media'),
    body: transfer.file,
    headers: { 'Content-Type': transfer.file.type || 'application/octet-stream', ...(await transfer.door.proofOf?.(transfer.file)) },
    signal: transfer.signal,
    sent: transfer.progress,
  })
  check(answer)
}

async function inChunks(transfer: Transfer): Promise<void> {
  const { door, file, path, onConflict, signal, progress } = transfer
  const session = (await goneOn(transfer)) ?? (await begun(transfer))
  remember({ session, person: door.person, path, size: file.size, modified: file.lastModified, onConflict, at: Date.now() })
  try {
    let answer = await send({ method: 'PUT', url: session, headers: { 'Content-Range': `bytes */${file.size}` }, signal })
    while (answer.status === 308) {
      const from = received(answer)
      progress(from)
      answer = await chunk(transfer, session, from)
    }
    check(answer)
    forget(session)
  } catch (error) {
    // The session is gone or was refused, so the next attempt needs a new one. If only the sign-in (401, 403) or space
    // (507) is missing, it can still be continued.
    const over = error instanceof ApiError && !error.passing && ![401, 403, 507].includes(error.status) && error.code !== 'incorrect_offset'
    if (over) await abandon(session).catch(() => {})
    throw error
  }
}

/**
 * Returns the session of an earlier attempt. If that was created with another choice for existing files, it is
 * cancelled, because the choice cannot be changed.
 */
async function goneOn({ door, file, path, onConflict }: Transfer): Promise<string | undefined> {
  const kept = recall(door, path, file)
  if (!kept || kept.onConflict === onConflict) return kept?.session
  await abandon(kept.session)
  return undefined
}

async function begun(transfer: Transfer): Promise<string> {
  const { file, signal } = transfer
  const answer = await send({
    method: 'POST',
    url: address(transfer, 'resumable'),
    headers: {
      'X-Upload-Content-Type': file.type || 'application/octet-stream',
      'X-Upload-Content-Length': String(file.size),
    },
    signal,
  })
  const location = answer.header('Location')
  if (answer.status !== 200 || !location) throw errorOf(answer.status, answer.body)
  const { pathname, search } = new URL(location, document.baseURI)
  return pathname + search
}

function chunk({ file, signal, progress }: Transfer, session: string, from: number): Promise<Answer> {
  // The address says so if the pieces of a very large file must be larger.
  const bytes = Number(new URLSearchParams(session.split('?')[1]).get('piece')) || CHUNK_BYTES
  const to = Math.min(from + bytes, file.size)
  return send({
    method: 'PUT',
    url: session,
    body: file.slice(from, to),
    headers: { 'Content-Range': `bytes ${from}-${to - 1}/${file.size}` },
    signal,
    sent: (bytes) => progress(from + bytes),
  })
}

/** Returns the number of received bytes: 42 for `Range: bytes=0-41`, and 0 without this header. */
function received(answer: Answer): number {
  const last = /-(\d+)$/.exec(answer.header('Range') ?? '')?.[1]
  return last === undefined ? 0 : Number(last) + 1
}

function check(answer: Answer): void {
  if (answer.status !== 200 && answer.status !== 201) throw errorOf(answer.status, answer.body)
}
