// The entries of the folder that is shown, kept in sync with the server.
// Owns: the pages of the listing and later changes. Invariant: answers for folders that were left are ignored.
import { ApiError } from '../api/http'
import * as files from '../api/files'
import type { Entry, ListPage } from '../api/types'
import { sorted, type Order } from './order'

/** Time between two sorts during loading. Sorting 50,000 names takes as long as loading some pages of them. */
const SORT_EVERY_MS = 400
/** Quiet time after a change, before the sizes of folders are asked again. */
const RECOUNT_MS = 500

class Folder {
  path = $state('')
  entries = $state.raw<Entry[]>([])
  loading = $state(false)
  error = $state.raw<unknown>(null)
  order = $state.raw<Order>({ by: 'name', down: false })

  #byId = new Map<string, Entry>()
  #cursor = ''
  #left = new AbortController()
  #sortedAt = 0
  #refreshing: Promise<void> | null = null
  #stale = false
  #recounting: ReturnType<typeof setTimeout> | undefined
  /** Expected results of running actions by id: the entry as it will be, or `null` if it will be gone. */
  #expected = new Map<string, Entry | null>()

  async open(path: string): Promise<void> {
    this.#left.abort()
    const { signal } = (this.#left = new AbortController())
    const another = path !== this.path
    this.path = path
    if (another) this.entries = []
    this.loading = true
    this.error = null
    try {
      await this.#load(path, signal)
    } catch (error) {
      if (!signal.aborted) this.error = error
    } finally {
      if (!signal.aborted) this.loading = false
    }
  }

  sort(order: Order): void {
    this.order = order
    this.#show()
  }

  /** Loads the changes since the listing. Calls during a request cause one more request after it. */
  refresh(): Promise<void> {
    this.#stale = true
    clearTimeout(this.#recounting)
    this.#recounting = setTimeout(() => this.#recount().catch(() => {}), RECOUNT_MS)
    this.#refreshing ??= this.#catchUp().finally(() => (this.#refreshing = null))
    return this.#refreshing
  }

  /**
   * Shows the expected result of an action while the server runs it, and reverts it if the action fails. The caller
   * must refresh afterwards.
   */
  async expecting<T>(changes: Map<string, Entry | null>, action: () => Promise<T>): Promise<T> {
    for (const [id, entry] of changes) this.#expected.set(id, entry)
    this.#show()
    const forget = () => changes.forEach((_, id) => this.#expected.delete(id))
    try {
      const done = await action()
      forget()
      return done
    } catch (error) {
      forget()
      this.#show()
      throw error
    }
  }

  /** The feed of changes does not report comments, so their panel reports how many a file has. */
  countComments(id: string, comments: number): void {
    const known = this.#byId.get(id)
    if (known?.type !== 'file' || (known.comments ?? 0) === comments) return
    this.#byId.set(id, { ...known, comments })
    this.#show()
  }

  async #load(path: string, signal: AbortSignal): Promise<void> {
    this.#byId = new Map()
    this.#cursor = ''
    let page = await files.list(path, signal)
    this.#take(page, signal)
    this.#show()
    while (page.has_more) {
      page = await files.listMore(page.cursor, signal)
      this.#take(page, signal)
      if (performance.now() - this.#sortedAt > SORT_EVERY_MS) this.#show()
    }
    this.#cursor = page.cursor
    this.#show()
    if (this.#stale) void this.refresh()
  }

  async #catchUp(): Promise<void> {
    while (this.#stale && this.#cursor) {
      this.#stale = false
      const { signal } = this.#left
      try {
        const page = await files.listMore(this.#cursor, signal)
        this.#take(page, signal)
        this.#cursor = page.cursor
        this.#stale ||= page.has_more
        this.#show()
      } catch (error) {
        // The cursor is too old, so the shown entries may be outdated.
        if (error instanceof ApiError && error.status === 410) return this.open(this.path)
        if (!signal.aborted && !(error instanceof ApiError && error.passing)) this.error = error
        return
      }
    }
  }

  /** Updates the sizes of the folders on the first page. Changes within a folder are not among those of its parent. */
  async #recount(): Promise<void> {
    if (!this.entries.some(({ type }) => type === 'folder')) return
    const { signal } = this.#left
    const page = await files.list(this.path, signal)
    signal.throwIfAborted()
    let isChanged = false
    for (const now of page.entries) {
      const known = this.#byId.get(now.id)
      if (now.type !== 'folder' || known?.type !== 'folder' || known.bytes === now.bytes) continue
      this.#byId.set(now.id, { ...known, bytes: now.bytes })
      isChanged = true
    }
    if (isChanged) this.#show()
  }

  #take(page: ListPage, signal: AbortSignal): void {
    signal.throwIfAborted()
    for (const entry of page.entries) {
      if (entry.type !== 'removed') this.#byId.set(entry.id, entry)
      else if (this.#byId.get(entry.id)?.path === entry.path) this.#byId.delete(entry.id)
    }
  }

  #show(): void {
    this.#sortedAt = performance.now()
    this.entries = sorted(this.#expected.size > 0 ? this.#foreseen() : this.#byId.values(), this.order)
  }

  *#foreseen(): Iterable<Entry> {
    for (const entry of this.#byId.values()) {
      const expected = this.#expected.get(entry.id)
      if (expected !== null) yield expected ?? entry
    }
  }
}

export const folder = new Folder()
