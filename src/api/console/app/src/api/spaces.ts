// API calls for team spaces: their usage for members, and managing them, as `onggi admin space` does.
import { call } from './http'
import type { MemberRole } from './members'
import { placeOf } from './place'
import { request } from './request'

export interface Space {
  id: number
  name: string
  enabled: boolean
  quota_bytes: number | null
  used_bytes: number
}

export interface SpaceMember {
  name: string
  team: boolean
  role: MemberRole
}

const SPACES = '/admin/v1/spaces'
const named = (name: string) => `${SPACES}/${encodeURIComponent(name)}`

export const account = (home: string) => request('GET', '/account', { query: { root: placeOf(home).root } })

export const list = async () => (await call<{ spaces: Space[] }>('GET', SPACES)).spaces
export const create = (name: string) => call<Space>('POST', SPACES, { name })
export const setQuota = (name: string, quota_bytes: number | null) => call<Space>('PATCH', named(name), { quota_bytes })
export const erase = (name: string) => call('DELETE', `${named(name)}?with_files=true`)
export const members = async (name: string) => (await call<{ members: SpaceMember[] }>('GET', `${named(name)}/members`)).members
export const add = (name: string, member: SpaceMember) => call('POST', `${named(name)}/members`, member)
export const remove = (name: string, member: string, team: boolean) => call('DELETE', `${named(name)}/${team ? 'teams' : 'members'}/${encodeURIComponent(member)}`)
