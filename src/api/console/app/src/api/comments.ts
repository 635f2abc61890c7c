// API calls for the comments of a file. `file` is its id, which may be in another user's drive.
import { placeOf } from './place'
import { request, type Answer, type Schema } from './request'

export type Comment = Schema['CommentJson']
export type Written = Schema['WrittenComment']
export type Mention = Answer<'POST', '/files/comments/mentions'>['mentions'][number]

/** Returns the options of a request about a file. */
function about<B>(file: string, body: B, signal?: AbortSignal) {
  const { root, inner } = placeOf(file)
  return { query: { root: root || undefined }, body: { id: inner, ...body }, signal }
}

/** Returns all of them, the oldest first. A file has at most five pages. */
export async function list(file: string): Promise<Comment[]> {
  const all: Comment[] = []
  let cursor: string | null | undefined
  do {
    const page: Schema['CommentList'] = await request('POST', '/files/comments/list', about(file, { cursor, limit: 200 }))
    all.push(...page.comments)
    cursor = page.cursor
  } while (cursor)
  return all
}

export const add = (file: string, text: string, request_id: string) => request('POST', '/files/comments/add', about(file, { text, request_id }))
export const edit = (file: string, comment: string, text: string) => request('POST', '/files/comments/edit', about(file, { comment, text }))
export const remove = (file: string, comment: string) => request('POST', '/files/comments/delete', about(file, { comment }))
/** The comments that mention the user, the newest first. A page may be empty although more follow. */
export const mentions = (limit: number, cursor?: string | null) => request('POST', '/files/comments/mentions', { body: { limit, cursor } })
export const suggest = async (file: string, query: string, signal: AbortSignal) =>
  (await request('POST', '/files/comments/suggest', about(file, { query }, signal))).users
