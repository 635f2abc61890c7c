// API calls for the comments of a file. `file` is its id, which may be in another user's drive.
import { call } from './http'
import { placeOf } from './place'

export interface Comment {
  comment: string
  /** `null` if the user was deleted. */
  author: string | null
  text: string
  created: string
  edited: string | null
  may_edit: boolean
  may_delete: boolean
}

export interface Written extends Comment {
  not_notified: string[]
}

function ask<T>(operation: string, file: string, body: object, signal?: AbortSignal): Promise<T> {
  const { root, inner } = placeOf(file)
  return call<T>('POST', `/files/comments/${operation}${root && `?root=${root}`}`, { id: inner, ...body }, signal)
}

/** Returns all of them, the oldest first. A file has at most five pages. */
export async function list(file: string): Promise<Comment[]> {
  const all: Comment[] = []
  let cursor: string | null = null
  do {
    const page: { comments: Comment[]; cursor: string | null } = await ask('list', file, { cursor, limit: 200 })
    all.push(...page.comments)
    cursor = page.cursor
  } while (cursor)
  return all
}

export const add = (file: string, text: string, request: string) => ask<Written>('add', file, { text, request_id: request })
export const edit = (file: string, comment: string, text: string) => ask<Written>('edit', file, { comment, text })
export const remove = (file: string, comment: string) => ask<unknown>('delete', file, { comment })
export const suggest = async (file: string, query: string, signal: AbortSignal) => (await ask<{ users: string[] }>('suggest', file, { query }, signal)).users
