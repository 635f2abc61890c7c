// API calls for administrators about the LDAP directory, with the functions of `onggi admin ldap`.
import { call } from './http'

interface Person {
  dn: string
  name: string
  mail: string | null
  groups: string[]
  teams: string[]
  access: 'user' | 'admin' | 'locked' | 'not_allowed'
  /** Their user here, from the first sign-in on. */
  user: string | null
}

export interface Checked {
  servers: { url: string; problem: string | null }[]
  person: Person | null
  /** Why the search for the person failed. */
  problem: string | null
}

/** Returns none if there is no directory. */
export const servers = async () => (await call<{ servers: string[] }>('GET', '/admin/v1/ldap')).servers
export const check = (user?: string) => call<Checked>('POST', '/admin/v1/ldap/check', { user })
