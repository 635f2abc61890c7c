// Actions on entries. Each shows its result or its error and, if possible, offers to undo it.
import { dialogs } from '../app/dialogs.svelte'
import { lookAgain } from '../app/live'
import { toasts } from '../app/toasts.svelte'
import * as files from '../api/files'
import { isShared } from '../api/members'
import type { Entry, FileEntry } from '../api/types'
import { t } from '../words/words'
import type { Item } from './EntryMenu.svelte'
import { folder } from './folder.svelte'
import { isEditable } from './kind'
import { child, isWithin, parentOf } from './path'
import { shared } from './shared.svelte'

/** Runs an action, shows its error, and refreshes the lists. */
export async function attempt<T>(action: () => Promise<T>): Promise<T | undefined> {
  try {
    return await action()
  } catch (error) {
    toasts.failed(error)
    return undefined
  } finally {
    lookAgain()
  }
}

/** Like `attempt`, but shows the expected changes before the server has answered. */
const expected = <T>(changes: Map<string, Entry | null>, action: () => Promise<T>) => attempt(() => folder.expecting(changes, action))
const gone = (entries: Entry[]) => new Map(entries.map(({ id }) => [id, null]))

export const createFolder = (parent: string, name: string) => attempt(() => files.createFolder(child(parent, name)))

export function rename(entry: Entry, name: string) {
  const path = child(parentOf(entry.path), name)
  return expected(new Map([[entry.id, { ...entry, name, path }]]), async () => {
    const moved = await files.move(entry.path, path)
    toasts.say(t('renamed', { name }), undoMoves([{ from: entry.path, to: moved.path }]))
  })
}

export function move(entries: Entry[], to: string) {
  const movable = entries.filter(({ path }) => parentOf(path) !== to && !isWithin(to, path))
  return expected(gone(movable), async () => {
    const moves: Move[] = []
    for (const { path, name } of movable) moves.push({ from: path, to: (await files.move(path, child(to, name), true)).path })
    if (moves.length > 0) toasts.say(t('moved', { count: moves.length }), undoMoves(moves))
  })
}

export const copy = (entries: Entry[], to: string) =>
  attempt(async () => {
    for (const entry of entries) await files.copy(entry.path, child(to, entry.name), true)
    toasts.say(t('copied_entries', { count: entries.length }))
  })

export const remove = (entries: Entry[]) =>
  expected(gone(entries), async () => {
    const trashed: string[] = []
    for (const entry of entries) trashed.push((await files.remove(entry.path)).trashed)
    const run = () => attempt(() => Promise.all(trashed.map(files.undelete)))
    toasts.say(t('deleted', { count: trashed.length }), { text: t('undo'), run })
  })

/** Returns how to open the editor for a file of a drive, if the user can edit it. */
export const editorOf = (entry: FileEntry) =>
  isEditable(entry) && !shared.isForLooking(entry.path) ? () => void (dialogs.open = { is: 'edit', entry }) : undefined

/** Returns what can be done with entries of a drive. `among` are the entries around them. */
export function menuOf(entries: Entry[], among: Entry[]): Item[] {
  const [first] = entries
  const one = entries.length === 1 ? first : undefined
  const file = one?.type === 'file' ? one : undefined
  const isOpen = !shared.isForLooking(first?.path ?? '')
  const edit = file && editorOf(file)
  const all: (Item | false | undefined)[] = [
    file && { word: 'preview', icon: 'eye', run: () => (dialogs.open = { is: 'preview', entry: file, among }) },
    edit && { word: 'edit', icon: 'text', run: edit, isExtra: true },
    { word: 'download', icon: 'download', run: () => download(entries) },
    one && !isShared(one.path) && { word: 'share', icon: 'link', run: () => (dialogs.open = { is: 'share', entry: one }) },
    isOpen && one && { word: 'rename', icon: 'pen', run: () => (dialogs.open = { is: 'rename', entry: one }) },
    isOpen && { word: 'move', icon: 'move', run: () => (dialogs.open = { is: 'move', entries }) },
    isOpen && { word: 'copy', icon: 'copy', run: () => (dialogs.open = { is: 'copy', entries }) },
    isOpen && file && { word: 'versions', icon: 'history', run: () => (dialogs.open = { is: 'versions', entry: file, among }) },
    one?.type === 'folder' && !isShared(one.path) && { word: 'rewind', icon: 'history', run: () => (dialogs.open = { is: 'rewind', folder: one.path }) },
    isOpen && { word: 'delete', icon: 'trash', run: () => void remove(entries), danger: true },
  ]
  return all.filter((item) => !!item)
}

/** Downloads entries, folders as ZIP archives. */
export function download(entries: Entry[]): void {
  for (const { type, path, name } of entries) {
    const link = document.createElement('a')
    link.href = type === 'file' ? files.contentAddress(path) : files.archiveAddress(path)
    link.download = type === 'file' ? name : `${name}.zip`
    link.click()
  }
}

interface Move {
  from: string
  to: string
}

function undoMoves(moves: Move[]) {
  const run = () =>
    attempt(async () => {
      for (const { from, to } of moves) await files.move(to, from)
    })
  return { text: t('undo'), run }
}
