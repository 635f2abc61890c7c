// API calls for the user's account: quota, devices, passwords, keys.
import { request } from './request'
import type { Second } from './session'
import type { KeyDoor } from './types'

export const account = () => request('GET', '/account')
export const usage = () => request('GET', '/account/usage')
export const devices = async () => (await request('GET', '/account/sessions')).sessions
export const revokeDevice = (id: string) => request('DELETE', '/account/sessions/{id}', { path: { id } })
export const appPasswords = async () => (await request('GET', '/account/app_passwords')).app_passwords
export const createAppPassword = (name: string) => request('POST', '/account/app_passwords', { body: { name } })
export const revokeAppPassword = (id: string) => request('DELETE', '/account/app_passwords/{id}', { path: { id } })
export const sshKeys = () => request('GET', '/account/ssh_keys')
export const addSshKey = (key: string) => request('POST', '/account/ssh_keys', { body: { key } })
export const removeSshKey = (id: string) => request('DELETE', '/account/ssh_keys/{id}', { path: { id } })
export const changePassword = (old: string, next: string, second?: Second) => request('POST', '/account/password', { body: { old, new: next, ...second } })

export const accessKeys: KeyDoor = {
  list: async () => (await request('GET', '/account/access_keys')).access_keys,
  create: (body) => request('POST', '/account/access_keys', { body }),
  remove: (access_key) => request('DELETE', '/account/access_keys/{access_key}', { path: { access_key } }),
}
