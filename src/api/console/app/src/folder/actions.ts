// Actions on entries. Each shows its result or its error and, if possible, offers to undo it.
import { dialogs } from '../app/dialogs.svelte'
import { jobs } from '../app/jobs.svelte'
import { lookAgain } from '../app/live'
import { driveAddress, router } from '../app/route.svelte'
import { toasts } from '../app/toasts.svelte'
import * as files from '../api/files'
import { isShared } from '../api/members'
import type { Entry, FileEntry } from '../api/types'
import { t } from '../words/words'
import { download } from './archives'
import type { Item } from './EntryMenu.svelte'
import { folder } from './folder.svelte'
import { isEditable, kindOf } from './kind'
import { office } from './office.svelte'
import { child, isWithin, parentOf } from './path'
import { shared } from './shared.svelte'
import { sharing } from './sharing.svelte'
import { stars } from './stars.svelte'

/** Runs an action, shows its error, and refreshes the lists. */
export async function attempt<T>(action: () => Promise<T>): Promise<T | undefined> {
  try {
    return await action()
  } catch (error) {
    toasts.failed(error)
    return undefined
  } finally {
    lookAgain()
    sharing.changed()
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
    jobs.copying.push(to)
    try {
      for (const entry of entries) await files.copy(entry.path, child(to, entry.name), true)
    } finally {
      jobs.copying.splice(jobs.copying.indexOf(to), 1)
    }
    toasts.say(t('copied_entries', { count: entries.length }))
  })

export const remove = (entries: Entry[]) =>
  expected(gone(entries), async () => {
    // Helper files skip the trash.
    const trashed: (string | null)[] = []
    for (const entry of entries) trashed.push((await files.remove(entry.path)).trashed ?? null)
    const run = () => attempt(() => Promise.all(trashed.filter((item) => item !== null).map(files.undelete)))
    toasts.say(t('deleted', { count: trashed.length }), { text: t('undo'), run })
  })

/** Stars the entries, or takes their stars away if all have one. Entries of others cannot have any. */
export const toggleStars = (entries: Entry[]) =>
  attempt(() => stars.set(entries.filter(({ path }) => !isShared(path)), !stars.areOnAll(entries)))

export function open(entry: Entry, among: Entry[]): void {
  if (entry.type === 'folder') return router.go(driveAddress(entry.path))
  const inOffice = kindOf(entry) === 'other' && office.opener(entry)
  if (inOffice) inOffice()
  else preview(entry, among)
}

function preview(file: FileEntry, among: Entry[]): void {
  dialogs.previewedAmong = among
  router.preview(file.path)
}

/** Handles the keys that apply to entries wherever they are listed. Returns whether it was one of them. */
export function pressed(event: KeyboardEvent, entries: Entry[]): boolean {
  const [first] = entries
  if (!first || event.ctrlKey || event.metaKey || event.altKey) return false
  if (event.key === 'F2') dialogs.open = { is: 'rename', entry: first }
  else if (event.key === 'Delete') void remove(entries)
  else if (event.key === 's') void toggleStars(entries)
  else return false
  event.preventDefault()
  return true
}

/** Returns how to open the editor for a file of a drive, if the user can edit it. */
const editorOf = (entry: FileEntry) =>
  isEditable(entry) && !shared.isForLooking(entry.path) ? () => void (dialogs.open = { is: 'edit', entry }) : undefined

/** Returns what can be done with entries of a drive. `among` are the entries around them. */
export function menuOf(entries: Entry[], among: Entry[]): Item[] {
  const [first] = entries
  const one = entries.length === 1 ? first : undefined
  const file = one?.type === 'file' ? one : undefined
  const isOpen = !entries.some(({ path }) => shared.isForLooking(path))
  const isInFolder = among === folder.entries
  const isAll = isInFolder && !folder.loading && entries.length === among.length
  const edit = file && editorOf(file)
  const inOffice = file && office.opener(file)
  const isOfOffice = inOffice && kindOf(file) === 'other'
  const all: (Item | false | undefined)[] = [
    file && !isOfOffice && { word: 'preview', icon: 'eye', run: () => preview(file, among) },
    inOffice && { word: isOfOffice ? 'open' : 'office_open', icon: 'text', run: inOffice, isExtra: !isOfOffice },
    edit && { word: 'edit', icon: 'pen', run: edit, isExtra: true },
    { word: 'download', icon: 'download', run: () => download(entries, { file: files.contentAddress, archive: files.archiveAddress }, isAll) },
    one && !isInFolder && { word: 'show_folder', icon: 'folder', run: () => router.go(driveAddress(parentOf(one.path))), isExtra: true },
    one && shared.isManaged(one.path) && { word: 'share', icon: 'link', run: () => (dialogs.open = { is: 'share', entry: one }) },
    !entries.some(({ path }) => isShared(path)) && { word: stars.areOnAll(entries) ? 'star_remove' : 'star_add', icon: 'star', run: () => void toggleStars(entries), isPlain: true },
    file && { word: 'comments', icon: 'comment', run: () => (dialogs.open = { is: 'comments', entry: file }), isExtra: true },
    isOpen && one && { word: 'rename', icon: 'pen', run: () => (dialogs.open = { is: 'rename', entry: one }) },
    isOpen && { word: 'move', icon: 'move', run: () => (dialogs.open = { is: 'move', entries }) },
    isOpen && { word: 'copy', icon: 'copy', run: () => (dialogs.open = { is: 'copy', entries }) },
    isOpen && file && { word: 'versions', icon: 'history', run: () => (dialogs.open = { is: 'versions', entry: file, among }) },
    isOpen && one?.type === 'folder' && { word: 'activity', icon: 'pulse', run: () => (dialogs.open = { is: 'activity', folder: one.path }), isExtra: true },
    one?.type === 'folder' && shared.isManaged(one.path) && { word: 'rewind', icon: 'history', run: () => (dialogs.open = { is: 'rewind', folder: one.path }) },
    one?.type === 'folder' && shared.isManaged(one.path) && { word: 'give', icon: 'people', run: () => (dialogs.open = { is: 'give', entry: one }), isExtra: true },
    isOpen && { word: 'delete', icon: 'trash', run: () => void remove(entries), danger: true },
  ]
  return all.filter((item) => !!item)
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
