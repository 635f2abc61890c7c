// Actions on entries. Each shows its result or its error and, if possible, offers to undo it.
import { dialogs } from '../app/dialogs.svelte'
import { jobs } from '../app/jobs.svelte'
import { lookAgain } from '../app/live'
import { driveAddress, router } from '../app/route.svelte'
import { session } from '../app/session.svelte'
import { toasts } from '../app/toasts.svelte'
import * as files from '../api/files'
import { homeOf } from '../api/place'
import type { Entry, FileEntry } from '../api/types'
import { t } from '../words/words'
import { download } from './archives'
import { authorName } from './author'
import { clipboard } from './clipboard.svelte'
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

const isAcross = (entries: Entry[], to: string) => entries.some(({ path }) => homeOf(path) !== homeOf(to))
const movableTo = (entries: Entry[], to: string) => entries.filter(({ path }) => parentOf(path) !== to && !isWithin(to, path))

/** Returns what people must know before a move. It is empty for a move within one drive. */
export function warningOf(entries: Entry[], to: string): string {
  const leaving = entries.find(({ path }) => homeOf(path) !== homeOf(to))
  if (!leaving) return ''
  const from = homeOf(leaving.path)
  const losing = from ? [t('move_from_shared', { name: shared.title(from) })] : []
  const gaining = homeOf(to) ? [t('move_to_shared', { name: shared.title(homeOf(to)) })] : []
  return [...losing, ...gaining, t('move_across')].join(' ')
}

/** For dragging and pasting, which show no warning by themselves. What the user may not take away is copied. */
export function moveOrAsk(entries: Entry[], to: string): void {
  if (!shared.mayTake(entries)) void copy(entries, to)
  else if (isAcross(entries, to)) dialogs.open = { is: 'move across', entries, to }
  else void move(entries, to)
}

/** Returns what dropping entries on a folder does, or nothing if it cannot take them. */
export const moverTo = (entries: Entry[], to: string) =>
  shared.isForLooking(to) || movableTo(entries, to).length === 0 ? undefined : () => moveOrAsk(entries, to)

/** Runs `step` for each entry. Between drives, the server stores the bytes again, so the page shows how far it is. */
async function eachTo(word: 'moving_to' | 'copying_to', entries: Entry[], to: string, step: (entry: Entry) => Promise<unknown>): Promise<void> {
  const id = Symbol()
  const others = () => jobs.crossing.filter((job) => job.id !== id)
  const isShown = isAcross(entries, to)
  try {
    for (const [done, entry] of entries.entries()) {
      if (isShown) jobs.crossing = [...others(), { id, text: t(word, { name: entry.name, place: shared.title(to) }), done, all: entries.length }]
      await step(entry)
    }
  } finally {
    jobs.crossing = others()
  }
}

export function move(entries: Entry[], to: string) {
  const movable = movableTo(entries, to)
  return expected(gone(movable), async () => {
    const moves: Move[] = []
    try {
      await eachTo('moving_to', movable, to, async ({ id, path, name }) => {
        const moved = await files.move(path, child(to, name), true)
        moves.push({ from: path, to: moved.path })
        if (moved.id !== id && stars.ids.has(id)) await stars.set([moved], true)
      })
    } finally {
      // What was moved before a failure can be undone, too.
      if (moves.length > 0) toasts.say(t('moved', { count: moves.length }), undoMoves(moves))
    }
  })
}

export const copy = (entries: Entry[], to: string) =>
  attempt(async () => {
    jobs.copying.push(to)
    try {
      await eachTo('copying_to', entries, to, ({ path, name }) => files.copy(path, child(to, name), true))
    } finally {
      jobs.copying.splice(jobs.copying.indexOf(to), 1)
    }
    toasts.say(t('copied_entries', { count: entries.length }))
  })

/** For keys, which cannot be hidden from a viewer as buttons are. */
export function ifWritable(path: string, action: () => void): void {
  if (shared.isForLooking(path)) toasts.say(t('read_only'))
  else action()
}

export function paste(to: string): void {
  if (!clipboard.held) return
  ifWritable(to, () => {
    const held = clipboard.take()
    if (held?.cut) moveOrAsk(held.entries, to)
    else if (held) void copy(held.entries, to)
  })
}

export const remove = (entries: Entry[]) =>
  expected(gone(entries), async () => {
    // Helper files skip the trash.
    const trashed: (string | null)[] = []
    for (const entry of entries) trashed.push((await files.remove(entry.path)).trashed ?? null)
    const run = () => attempt(() => Promise.all(trashed.filter((item) => item !== null).map((item) => files.undelete(item))))
    const owner = shared.ownerOf(entries[0]?.path ?? '')
    toasts.say(owner ? t('deleted_of', { count: trashed.length, owner }) : t('deleted', { count: trashed.length }), { text: t('undo'), run })
  })

/** Stars the entries, or takes their stars away if all have one. */
export const toggleStars = (entries: Entry[]) => attempt(() => stars.set(entries, !stars.areOnAll(entries)))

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
  const control = event.ctrlKey || event.metaKey
  if (!first || event.altKey || (control && !['x', 'c'].includes(event.key))) return false
  if (control) clipboard.hold(entries, event.key === 'x' && shared.mayTake(entries))
  else if (['F2', 'Delete'].includes(event.key) && !shared.mayTake(entries)) toasts.say(t(entries.some(({ path }) => shared.isTop(path)) ? 'owner_only' : 'read_only'))
  else if (event.key === 'F2') dialogs.open = { is: 'rename', entry: first }
  else if (event.key === 'Delete') void remove(entries)
  else if (event.key === 's') void toggleStars(entries)
  else return false
  event.preventDefault()
  return true
}

/** Returns how to open the editor for a file of a drive, if the user can edit it. */
const editorOf = (entry: FileEntry) =>
  isEditable(entry) && !shared.isForLooking(entry.path) ? () => void (dialogs.open = { is: 'edit', entry }) : undefined

/** Returns who changed a file last. In one's own drive, only the names of others are news. */
export function authorOf(entry: Entry): string {
  const name = entry.type === 'file' ? authorName(entry) : ''
  return homeOf(entry.path) || name !== session.user ? name : ''
}

/** Returns what can be done with entries of a drive. `among` are the entries around them. */
export function menuOf(entries: Entry[], among: Entry[]): Item[] {
  const [first] = entries
  const one = entries.length === 1 ? first : undefined
  const file = one?.type === 'file' ? one : undefined
  const isOpen = !entries.some(({ path }) => shared.isForLooking(path))
  const mayTake = shared.mayTake(entries)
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
    one && !isInFolder && { word: 'show_folder', icon: 'folder', run: () => router.go(shared.isTop(one.path) ? '/with-me' : driveAddress(parentOf(one.path))), isExtra: true },
    one && shared.isManaged(one.path) && { word: 'share', icon: 'link', run: () => (dialogs.open = { is: 'share', entry: one }) },
    { word: stars.areOnAll(entries) ? 'star_remove' : 'star_add', icon: 'star', run: () => void toggleStars(entries), isPlain: true },
    file && { word: 'comments', icon: 'comment', run: () => (dialogs.open = { is: 'comments', entry: file }), isExtra: true },
    mayTake && one && { word: 'rename', icon: 'pen', run: () => (dialogs.open = { is: 'rename', entry: one }) },
    mayTake && { word: 'move', icon: 'move', run: () => (dialogs.open = { is: 'move', entries }) },
    { word: 'copy', icon: 'copy', run: () => (dialogs.open = { is: 'copy', entries }) },
    isOpen && file && { word: 'versions', icon: 'history', run: () => (dialogs.open = { is: 'versions', entry: file, among }) },
    isOpen && one?.type === 'folder' && { word: 'activity', icon: 'pulse', run: () => (dialogs.open = { is: 'activity', folder: one.path }), isExtra: true },
    one?.type === 'folder' && shared.isManaged(one.path) && { word: 'rewind', icon: 'history', run: () => (dialogs.open = { is: 'rewind', folder: one.path }) },
    one?.type === 'folder' && shared.isManaged(one.path) && { word: 'give', icon: 'people', run: () => (dialogs.open = { is: 'give', entry: one }), isExtra: true },
    mayTake && { word: 'delete', icon: 'trash', run: () => void remove(entries), danger: true },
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
