// API calls for team spaces: their usage for members, and managing them, as `onggi admin space` does.
import { call } from './http'
import { callAt, placeOf } from './place'
import { request, type AdminSchema } from './request'

export type Space = AdminSchema['Space']
export type SpaceMember = AdminSchema['SpaceMember']

const SPACES = '/admin/v1/spaces'
const named = (name: string) => `${SPACES}/${encodeURIComponent(name)}`

export const account = (home: string) => request('GET', '/account', { query: { root: placeOf(home).root } })
export const rename = (home: string, title: string) => callAt('/shared/rename', home, () => ({ title }))

export const list = async () => (await call<AdminSchema['Spaces']>('GET', SPACES)).spaces
export const create = (name: string) => call<Space>('POST', SPACES, { name } satisfies AdminSchema['CreateSpace'])
export const setQuota = (name: string, quota_bytes: number | null) => call<Space>('PATCH', named(name), { quota_bytes } satisfies AdminSchema['UpdateSpace'])
export const setTitle = (name: string, title: string) => call<Space>('PUT', `${named(name)}/title`, { title })
export const erase = (name: string) => call('DELETE', `${named(name)}?with_files=true`)
export const members = async (name: string) => (await call<AdminSchema['SpaceMembers']>('GET', `${named(name)}/members`)).members
export const add = (name: string, member: AdminSchema['SetSpaceMember']) => call('POST', `${named(name)}/members`, member)
export const remove = (name: string, member: string, team: boolean) => call('DELETE', `${named(name)}/${team ? 'teams' : 'members'}/${encodeURIComponent(member)}`)
