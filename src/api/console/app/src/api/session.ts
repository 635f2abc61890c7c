// API calls for the session: sign in, get the current session, sign out.
import { ApiError, call } from './http'

export interface ConsoleSession {
  csrf: string
  user: string
  admin: boolean
}

/** A second factor: a code, or the answer of a passkey. */
export interface Second {
  otp?: string
  passkey?: string
}

export const signIn = (user: string, password: string, second?: Second) => call<ConsoleSession>('POST', '/console/session', { user, password, ...second })
/** The name of the identity provider, or `null` if there is no single sign-on. */
export const provider = async () => (await call<{ name: string | null }>('GET', '/oauth2/provider')).name
export const sendsMail = async () => (await call<{ available: boolean }>('GET', '/account/mail/server')).available
export const signOut = () => call('DELETE', '/console/session')

/** Returns `null` if nobody is signed in. */
export async function current(): Promise<ConsoleSession | null> {
  try {
    return await call<ConsoleSession>('GET', '/console/session')
  } catch (error) {
    if (error instanceof ApiError && error.status === 401) return null
    throw error
  }
}
