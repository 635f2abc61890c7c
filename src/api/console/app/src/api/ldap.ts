// API calls for administrators about the LDAP directory, with the functions of `onggi admin ldap`.
import { call } from './http'
import type { AdminSchema } from './request'

export type Checked = AdminSchema['CheckedLdap']

/** Returns none if there is no directory. */
export const servers = async () => (await call<AdminSchema['Ldap']>('GET', '/admin/v1/ldap')).servers
export const check = (user?: string) => call<Checked>('POST', '/admin/v1/ldap/check', { user } satisfies AdminSchema['CheckLdap'])
