// The sort order of entries. Folders come before files.
import type { Entry } from '../api/types'

export const columns = ['name', 'modified', 'size'] as const
export type Column = (typeof columns)[number]
export interface Order {
  by: Column
  down: boolean
}

const names = new Intl.Collator(undefined, { numeric: true, sensitivity: 'base' })

export function sorted(entries: Iterable<Entry>, order: Order): Entry[] {
  const compare = inOrder(order)
  return [...entries].sort((a, b) => (a.type === b.type ? compare(a, b) : a.type === 'folder' ? -1 : 1))
}

/** Treats folders like files. */
export const inOrder = ({ by, down }: Order) => (a: Entry, b: Entry) => (down ? -1 : 1) * (compared(a, b, by) || names.compare(a.name, b.name))

export const modifiedOf = (entry: Entry) => (entry.type === 'file' ? (entry.client_modified ?? entry.modified) : (entry.created ?? null))
export const sizeOf = (entry: Entry) => (entry.type === 'file' ? entry.size : (entry.bytes ?? null))

function compared(a: Entry, b: Entry, by: Column): number {
  const [one, other] = [modifiedOf(a) ?? '', modifiedOf(b) ?? '']
  if (by === 'modified') return one < other ? -1 : one > other ? 1 : 0
  return by === 'size' ? (sizeOf(a) ?? 0) - (sizeOf(b) ?? 0) : 0
}
