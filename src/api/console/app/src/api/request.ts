// Calls the server with the types of its OpenAPI description (generate-types.mjs), so that a changed route or field in
// Rust fails the page's type check.
import type * as admin from './generated/admin'
import type * as drive from './generated/drive'
import { call, type Method } from './http'

type Paths = drive.paths

/** The documents of the drive API, by their names in the description. */
export type Schema = drive.components['schemas']
/** The documents of the admin API. Its calls name the one that they send and the one that they get. */
export type AdminSchema = admin.components['schemas']

/** The paths that have an operation with this method. */
export type Route<M extends Method> = { [P in keyof Paths]: Paths[P][Lowercase<M>] extends object ? P : never }[keyof Paths]

type Operation<M extends Method, P extends keyof Paths> = Paths[P][Lowercase<M>]
type Json<Message> = Message extends { content: { 'application/json': infer Document } } ? Document : unknown
type Parameter<O, Place extends 'path' | 'query'> = O extends { parameters: { [_ in Place]?: infer Values } } ? Values : never

export type Answer<M extends Method, P extends keyof Paths> = Operation<M, P> extends { responses: { 200: infer Response } } ? Json<Response> : unknown
/** An operation that reads no document may be sent an empty one. */
export type Body<M extends Method, P extends keyof Paths> = Operation<M, P> extends { requestBody: infer Request } ? Json<Request> : Record<never, never>

/** Refuses fields that `Described` does not have. TypeScript alone misses those that come from a spread or a function. */
export type Only<Given, Described> = Given & Record<Exclude<keyof Given, keyof Described>, never>

interface Options<O, B> {
  /** The values for the `{names}` in the path. */
  path?: Parameter<O, 'path'>
  query?: Parameter<O, 'query'>
  body?: B
  signal?: AbortSignal
}

export function request<M extends Method, P extends Route<M>, B extends Body<M, P>>(
  method: M,
  route: P,
  { path, query, body, signal }: Options<Operation<M, P>, Only<B, Body<M, P>>> = {},
): Promise<Answer<M, P>> {
  return call(method, addressOf(route, path, query), body, signal)
}

/** Fills in the parameters of a route. Those that are `undefined` are left out of the query. */
function addressOf(route: string, path?: unknown, query?: unknown): string {
  const filled = route.replace(/\{(\w+)\}/g, (_, name: string) => encodeURIComponent((path as Record<string, string>)[name]!))
  const pairs = Object.entries(query ?? {}).filter(([, value]) => value !== undefined)
  return pairs.length > 0 ? `${filled}?${new URLSearchParams(pairs)}` : filled
}
