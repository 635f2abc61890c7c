// API calls for second factors, and the browser's part of passkeys.
import { ApiError, call } from './http'
import { request, type AdminSchema, type Schema } from './request'
import type { Second } from './session'

/** How a user whose password was right can go on, besides with a recovery code. */
export interface Offer {
  authenticator: boolean
  passkey_options: string | null
}

export type Factors = Schema['SecondFactors']
/** Allows one change. */
export type Ticket = Schema['FactorTicket']
export type Change = Omit<Schema['ChangeFactors'], 'ticket'>

export const factors = () => request('GET', '/account/second_factor')
export const begin = (user: string, password: string, second: Second = {}) => request('POST', '/account/second_factor/begin', { body: { user, password, ...second } })
/** Returns new recovery codes, if there are any. */
export const change = async ({ ticket }: Ticket, change: Change) =>
  (await request('POST', '/account/second_factor/change', { body: { ticket, ...change } })).recovery_codes

export const offerOf = (error: unknown): Offer | null => (error instanceof ApiError && 'passkey_options' in error.details ? (error.details as unknown as Offer) : null)

/** Without a name, these are about everybody. */
const ofAdmin = (name?: string) => `/admin/v1${name === undefined ? '' : `/users/${encodeURIComponent(name)}`}/second-factor`
export const demand = (name?: string) => call<Pick<AdminSchema['SecondFactors'], 'required'> & Partial<AdminSchema['UserFactors']>>('GET', ofAdmin(name))
export const setDemand = (name: string | undefined, required: boolean) => call('PATCH', ofAdmin(name), { required } satisfies AdminSchema['RequireFactor'])
export const reset = (name: string) => call('DELETE', ofAdmin(name))

export const knowsPasskeys = location.protocol === 'https:' && 'PublicKeyCredential' in window

// Safari before 18.4 cannot convert these from and to JSON itself.
const bytes = (text: string) => Uint8Array.from(atob(text.replaceAll('-', '+').replaceAll('_', '/')), (one) => one.charCodeAt(0))
const text = (data: ArrayBuffer) => btoa(String.fromCharCode(...new Uint8Array(data))).replaceAll('+', '-').replaceAll('/', '_').replaceAll('=', '')
const parsed = (options: string) => JSON.parse(options, (key, value) => (key === 'challenge' ? bytes(value) : value))
const withId = (named: { id: string }) => ({ ...named, id: bytes(named.id) })

export async function createPasskey(options: string): Promise<string> {
  const given = parsed(options)
  const publicKey = { ...given, user: withId(given.user), excludeCredentials: given.excludeCredentials.map(withId) }
  const made = (await navigator.credentials.create({ publicKey })) as PublicKeyCredential
  const { clientDataJSON, attestationObject } = made.response as AuthenticatorAttestationResponse
  return JSON.stringify({ rawId: text(made.rawId), response: { clientDataJSON: text(clientDataJSON), attestationObject: text(attestationObject) } })
}

export async function usePasskey(options: string): Promise<string> {
  const given = parsed(options)
  const used = (await navigator.credentials.get({ publicKey: { ...given, allowCredentials: given.allowCredentials.map(withId) } })) as PublicKeyCredential
  const { clientDataJSON, authenticatorData, signature, userHandle } = used.response as AuthenticatorAssertionResponse
  const response = { clientDataJSON: text(clientDataJSON), authenticatorData: text(authenticatorData), signature: text(signature), userHandle: userHandle && text(userHandle) }
  return JSON.stringify({ rawId: text(used.rawId), response })
}
