// API calls for the user's account: quota, devices, passwords, keys.
import { call } from './http'
import type { Second } from './session'
import type { AccessKey, Account, AppPassword, CreatedKey, Device, KeyDoor, Usage } from './types'

export const account = () => call<Account>('GET', '/account')
export const usage = () => call<Usage>('GET', '/account/usage')
export const revokeDevice = (id: string) => call('DELETE', `/account/sessions/${encodeURIComponent(id)}`)
export const createAppPassword = (name: string) => call<AppPassword>('POST', '/account/app_passwords', { name })
export const revokeAppPassword = (id: string) => call('DELETE', `/account/app_passwords/${encodeURIComponent(id)}`)
export const changePassword = (old: string, next: string, second?: Second) => call('POST', '/account/password', { old, new: next, ...second })

export async function devices(): Promise<Device[]> {
  return (await call<{ sessions: Device[] }>('GET', '/account/sessions')).sessions
}

export async function appPasswords(): Promise<AppPassword[]> {
  return (await call<{ app_passwords: AppPassword[] }>('GET', '/account/app_passwords')).app_passwords
}

export const accessKeys: KeyDoor = {
  list: async () => (await call<{ access_keys: AccessKey[] }>('GET', '/account/access_keys')).access_keys,
  create: (key) => call<CreatedKey>('POST', '/account/access_keys', key),
  remove: (key) => call('DELETE', `/account/access_keys/${encodeURIComponent(key)}`),
}
