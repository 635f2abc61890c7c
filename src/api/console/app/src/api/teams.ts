// API calls for teams: managing them, as `onggi admin team` does, and sharing with them.
import { call } from './http'
import type { MemberRole } from './members'
import { callAt } from './place'
import type { AdminSchema } from './request'

export type Team = AdminSchema['Team']
export type TeamMember = AdminSchema['TeamMember']

const TEAMS = '/admin/v1/teams'
const named = (name: string) => `${TEAMS}/${encodeURIComponent(name)}`

export const list = async () => (await call<AdminSchema['Teams']>('GET', TEAMS)).teams
export const create = (name: string) => call<Team>('POST', TEAMS, { name } satisfies AdminSchema['CreateTeam'])
export const erase = (name: string) => call('DELETE', named(name))
export const members = async (name: string) => (await call<AdminSchema['TeamMembers']>('GET', `${named(name)}/members`)).members
export const add = (name: string, user: string) => call('POST', `${named(name)}/members`, { user } satisfies AdminSchema['AddTeamMember'])
export const remove = (name: string, user: string) => call('DELETE', `${named(name)}/members/${encodeURIComponent(user)}`)

export const share = (path: string, team: string, role: MemberRole) => callAt('/members/set_team', path, (path) => ({ path, team, role }))
export const unshare = (path: string, team: string) => callAt('/members/remove_team', path, (path) => ({ path, team }))
