// API calls for work that takes long: folders that are given to another owner, and copies of large folders.
import { call } from './http'
import { callAt } from './place'

export interface Transfer {
  id: string
  name: string
  from: string
  to: string
  incoming: boolean
  state: 'offered' | 'copying' | 'switching' | 'stopping' | 'done' | 'declined' | 'cancelled' | 'failed'
  reason: 'quota_exceeded' | 'grown' | 'gone' | 'other' | null
  files: number
  files_done: number
  bytes: number
  bytes_done: number
}

export interface Copy {
  id: string
  to: string
  entries: number
  entries_done: number
}

export type Answer = 'accept' | 'decline' | 'cancel'

export const give = (path: string, user: string) => callAt<Transfer>('/transfers/create', path, (path) => ({ path, user }))
export const answer = (verb: Answer, transfer: string) => call<Transfer>('POST', `/transfers/${verb}`, { transfer })
export const list = async () => (await call<{ transfers: Transfer[] }>('POST', '/transfers/list', {})).transfers
export const copies = async (home: string) => (await callAt<{ copies: Copy[] }>('/files/list_copies', home, () => ({}))).copies
