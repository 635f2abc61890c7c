// Calls the server, and turns failures into errors with a code.
import { chosenLanguage } from '../words/words'
import { textOf } from './xml'

/** An error that the server returned, or `offline` if it could not be reached. */
export class ApiError extends Error {
  constructor(
    readonly status: number,
    readonly code: string,
    message: string,
    readonly details: Record<string, unknown> = {},
  ) {
    super(message)
  }

  /** Whether the same call may succeed later. A full drive (507) stays full until somebody frees space. */
  get passing(): boolean {
    return this.status === 0 || this.status === 429 || (this.status >= 500 && this.status !== 507)
  }
}

let csrf = ''
let refused: () => void = () => {}

export function rememberCsrf(token: string): void {
  csrf = token
}

/** Sets the listener for calls that the server refuses because nobody, or another user, is signed in. */
export function onRefused(listener: () => void): void {
  refused = listener
}

export function csrfHeaders(): Record<string, string> {
  return csrf ? { 'X-Onggi-CSRF': csrf } : {}
}

export type Method = 'GET' | 'POST' | 'PUT' | 'PATCH' | 'DELETE'

type Sent = string | URLSearchParams | Blob

export async function call<T>(method: Method, path: string, body?: unknown, signal?: AbortSignal): Promise<T> {
  const text = await exchange(method, path, body === undefined ? undefined : JSON.stringify(body), signal)
  return (text ? JSON.parse(text) : {}) as T
}

/** Sends a document, a form or bytes as they are, and returns the text of the answer. */
export async function exchange(method: Method, path: string, document?: Sent, signal?: AbortSignal): Promise<string> {
  const response = await fetched(method, path, document, signal)
  if (!response.ok) throw await refusal(response)
  return response.text()
}

async function fetched(method: Method, path: string, body?: Sent, signal?: AbortSignal): Promise<Response> {
  const headers: Record<string, string> = { Accept: 'application/json', ...csrfHeaders() }
  // Mail is in the language of the page, until the user chooses one for it.
  if (chosenLanguage) headers['Accept-Language'] = chosenLanguage
  if (body !== undefined) headers['Content-Type'] = typeof body === 'string' ? 'application/json' : body instanceof Blob ? 'application/octet-stream' : 'application/x-www-form-urlencoded'
  try {
    return await fetch(path, { method, headers, body, signal })
  } catch (error) {
    if (signal?.aborted) throw error
    throw new ApiError(0, 'offline', String(error))
  }
}

async function refusal(response: Response): Promise<ApiError> {
  return errorOf(response.status, await response.text().catch(() => ''))
}

/** Returns the error of a response. Also used for responses that did not come through `call`. */
export function errorOf(status: number, body: string): ApiError {
  let error: Record<string, unknown> = {}
  try {
    error = (JSON.parse(body) as { error?: Record<string, unknown> }).error ?? {}
  } catch {
    // IAM answers with XML. The response of a proxy has no error code, so the status is used.
    if (body.includes('<ErrorResponse')) error = { code: textOf(body, 'Code'), message: textOf(body, 'Message') }
  }
  if (status === 401 || status === 403) refused()
  const code = typeof error.code === 'string' ? error.code : `http_${status}`
  const message = typeof error.message === 'string' ? error.message : ''
  return new ApiError(status, code, message, error)
}
