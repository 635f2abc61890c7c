// Entries from all over a drive, like the results of a search, kept in sync with the server.
import * as files from '../api/files'
import type { Entry } from '../api/types'
import { listen } from '../app/live'
import { shared } from './shared.svelte'
import { watchShared } from './watch'

export interface Findings {
  entries: Entry[]
  /** Whether there are more than these. */
  more?: boolean
  /** Why some may be missing. */
  error?: unknown
  /** Of a search in contents: the line that matches, by the id of the entry. */
  lines?: Record<string, string>
  /** The names of files that may have the words, because they were not read to their end. */
  partlySearched?: string[]
  /** Whether the server has not read all files yet. */
  isIndexing?: boolean
}

/** Requests for one search in one drive. Each reads up to 100,000 names. */
const REQUESTS_MAX = 50
const PAGE_ENTRIES = 2000

export async function searched(folder: string, conditions: files.Conditions, limit: number, signal: AbortSignal): Promise<Findings> {
  const entries: Entry[] = []
  let cursor: string | null = null
  for (let requests = 0; requests < REQUESTS_MAX && entries.length < limit; requests++) {
    const page = await files.search(folder, conditions, { limit: Math.min(PAGE_ENTRIES, limit - entries.length), cursor }, signal)
    entries.push(...page.entries)
    cursor = page.cursor ?? null
    if (!cursor) break
  }
  return { entries, more: cursor !== null }
}

/** Searches several drives, until `limit` entries are found. One that fails does not hide the results of the others. */
export async function searchedIn(homes: string[], conditions: files.Conditions, limit: number, signal: AbortSignal): Promise<Findings> {
  const all: Findings = { entries: [] }
  for (const home of homes) {
    const some = await searched(home, conditions, limit - all.entries.length || 1, signal).catch((error: unknown) => void (all.error = error))
    signal.throwIfAborted()
    all.entries = all.entries.concat(some?.entries ?? [])
    all.more = some?.more || all.entries.length > limit
    if (all.more) break
  }
  return { ...all, entries: all.entries.slice(0, limit) }
}

/**
 * Pause between two searches. It grows while changes keep coming, because each search makes the server read every name
 * of the drive.
 */
const PAUSE_MS = 2000
const PAUSE_MS_MAX = 10_000

export class Found {
  entries = $state.raw<Entry[]>([])
  /** Whether there are more results than the server returns at once. */
  more = $state(false)
  lines = $state.raw<Record<string, string>>({})
  partlySearched = $state.raw<string[]>([])
  isIndexing = $state(false)
  loading = $state(true)
  error = $state.raw<unknown>(null)

  #left = new AbortController()
  #stale = false
  #asking = false

  /** A question may `show` a part of its answer early. */
  constructor(readonly question: (signal: AbortSignal, show: (early: Findings) => void) => Promise<Findings>) {}

  /** Asks now, and after changes in any drive that the user can see. Returns how to stop for good. */
  follow(): () => void {
    void this.refresh()
    const changed = () => void this.refresh()
    const stops = [listen(() => files.latestCursor(''), changed), watchShared(changed)]
    return () => {
      for (const stop of stops) stop()
      this.#left.abort()
    }
  }

  /** Searches again. Calls during a search, or shortly after it, cause one more search. */
  async refresh(): Promise<void> {
    this.#stale = true
    if (this.#asking) return
    this.#asking = true
    for (let pause = PAUSE_MS; this.#stale && !this.#left.signal.aborted; pause = Math.min(2 * pause, PAUSE_MS_MAX)) {
      this.#stale = false
      await this.#ask()
      await new Promise((resolve) => setTimeout(resolve, pause))
    }
    this.#asking = false
  }

  async #ask(): Promise<void> {
    const { signal } = this.#left
    try {
      this.#show(await this.question(signal, (early) => this.#show(early)))
      this.#stale ||= this.isIndexing
    } catch (error) {
      if (!signal.aborted) this.error = error
    }
    this.loading = false
  }

  #show(answer: Findings): void {
    shared.learn(answer.entries.map(({ path }) => path))
    this.entries = answer.entries
    this.more = answer.more ?? false
    this.error = answer.error ?? null
    this.lines = answer.lines ?? {}
    this.partlySearched = answer.partlySearched ?? []
    this.isIndexing = answer.isIndexing ?? false
  }
}
