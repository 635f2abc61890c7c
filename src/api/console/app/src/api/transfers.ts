// API calls for work that takes long: folders that are given to another owner, and copies of large folders.
import { callAt } from './place'
import { request, type Schema } from './request'

export type Transfer = Schema['TransferJson']
export type Copy = Schema['CopyUnderWay']
export type Answer = 'accept' | 'decline' | 'cancel'

export const give = (path: string, user: string) => callAt('/transfers/create', path, (path) => ({ path, user }))
export const answer = (verb: Answer, transfer: string) => request('POST', `/transfers/${verb}`, { body: { transfer } })
export const list = async () => (await request('POST', '/transfers/list', { body: {} })).transfers
export const copies = async (home: string) => (await callAt('/files/list_copies', home, () => ({}))).copies
