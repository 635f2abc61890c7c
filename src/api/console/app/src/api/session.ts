// API calls for the session: sign in, get the current session, sign out.
import { ApiError } from './http'
import { request, type Schema } from './request'

export type ConsoleSession = Schema['ConsoleSession']
/** A second factor: a code, or the answer of a passkey. */
export type Second = Pick<Schema['OpenConsole'], 'otp' | 'passkey'>

export const signIn = (user: string, password: string, second?: Second) => request('POST', '/console/session', { body: { user, password, ...second } })
/** The name of the identity provider, or `null` if there is no single sign-on. */
export const provider = async () => (await request('GET', '/oauth2/provider')).name ?? null
export const sendsMail = async () => (await request('GET', '/account/mail/server')).available
export const signOut = () => request('DELETE', '/console/session')

/** Returns `null` if nobody is signed in. */
export async function current(): Promise<ConsoleSession | null> {
  try {
    return await request('GET', '/console/session')
  } catch (error) {
    if (error instanceof ApiError && error.status === 401) return null
    throw error
  }
}
