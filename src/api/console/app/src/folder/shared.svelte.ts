// The folders and files that others share with this user: their names, and which of them are new on this device.
import * as members from '../api/members'
import { homeOf } from '../api/place'
import type { Entry } from '../api/types'
import { t } from '../words/words'
import { nameOf, parentOf } from './path'

class Shared {
  /** `null` until they are loaded. */
  folders = $state.raw<members.SharedFolder[] | null>(null)
  /** The time of the newest share that the user has seen in the list. It is the server's, whatever this clock says. */
  #seen = $state(0)
  #told = 0
  #key = ''
  unseen = $derived((this.folders ?? []).filter(({ since }) => Date.parse(since) > this.#seen))
  spaces = $derived((this.folders ?? []).filter(({ space }) => space).sort((a, b) => a.title.localeCompare(b.title)))
  /** The spaces, and then the folders, into which the user may put entries. */
  targets = $derived([...this.spaces, ...(this.folders ?? []).filter(({ space, entry }) => !space && !entry)].filter(({ role }) => role !== 'viewer'))

  belongTo(user: string): void {
    this.#key = `onggi.seen.${user}`
    this.#seen = Number(localStorage.getItem(this.#key))
  }

  markSeen(): void {
    this.#seen = Math.max(this.#seen, this.#newest())
    localStorage.setItem(this.#key, String(this.#seen))
  }

  /** Returns each unseen share once in a visit. */
  takeUntold(): members.SharedFolder[] {
    const untold = this.unseen.filter(({ since }) => Date.parse(since) > this.#told)
    this.#told = Math.max(this.#told, this.#newest())
    return untold
  }

  async load(): Promise<void> {
    this.folders = await members.shared()
  }

  /** Loads the list if it lacks the drive of one of these paths, which may have been shared a moment ago. */
  learn(paths: string[]): void {
    const homes = new Set(paths.map(homeOf))
    if ([...homes].some((home) => home && !this.#at(home))) void this.load().catch(() => {})
  }

  /** Returns the name that is shown for the folder at a path. */
  title(path: string): string {
    if (!path) return t('files_home')
    if (path !== homeOf(path)) return nameOf(path)
    return this.#at(path)?.title ?? '…'
  }

  /** Returns the folder of an entry, as it is shown beside its name. */
  place(path: string): string {
    return this.isTop(path) ? t('nav_with_me') : this.location(parentOf(path))
  }

  /** Returns a path as it is shown: with the name of its drive first. */
  location(path: string): string {
    const home = homeOf(path)
    return this.title(home) + path.slice(home.length)
  }

  /** Whether this is what another user has shared, and not something in it. */
  isTop(path: string): boolean {
    return this.isSingle(path) || (path !== '' && path === homeOf(path))
  }

  /** Whether the user may move, rename and delete all of these. */
  mayTake(entries: Entry[]): boolean {
    return !entries.some(({ path }) => this.isForLooking(path) || this.isTop(path))
  }

  /** Whether this is a file that is shared without its folder. */
  isSingle(path: string): boolean {
    return this.#at(path)?.entry !== undefined
  }

  /** Whether the user may only read there. That also holds for a drive that is not in the list. */
  isForLooking(path: string): boolean {
    return homeOf(path) !== '' && (this.#at(path)?.role ?? 'viewer') === 'viewer'
  }

  /** Whether the list lacks the drive, for example because its share has ended. */
  isUnknown(path: string): boolean {
    return this.folders !== null && homeOf(path) !== '' && !this.#at(path)
  }

  isInSpace(path: string): boolean {
    return this.#at(path)?.space === true
  }

  /** Returns whose folder or file this is, unless it is the user's own or in a space. */
  ownerOf(path: string): string | undefined {
    return this.isInSpace(path) ? undefined : this.#at(path)?.owner_title
  }

  /** Whether the user may do there what an owner may. */
  isManaged(path: string): boolean {
    return !homeOf(path) || this.#at(path)?.role === 'manager'
  }

  #newest(): number {
    const [first] = this.folders ?? []
    return first ? Date.parse(first.since) : 0
  }

  #at(path: string): members.SharedFolder | undefined {
    return this.folders?.find((folder) => members.pathOf(folder) === homeOf(path))
  }
}

export const shared = new Shared()
