// Which entries have links or members, in the drives that the user manages. Members are only asked for what is on the screen.
import * as links from '../api/links'
import * as members from '../api/members'
import { homeOf } from '../api/place'
import type { ShareLink } from '../api/types'
import { shared } from './shared.svelte'

export interface Marks {
  hasLink: boolean
  members: number
}

/** How long an answer is used, unless this page changes something. */
const FRESH_MS = 30_000
/** Quiet time before asking, so that scrolling sends no requests. */
const QUIET_MS = 150
const PATHS_MAX = 100
const REMEMBERED_MAX = 5000

const isOpen = ({ expires, downloads, max_downloads }: ShareLink) => (!expires || Date.parse(expires) > Date.now()) && downloads < (max_downloads ?? Infinity)

class Sharing {
  #linked = $state.raw<ReadonlySet<string>>(new Set())
  #members = $state.raw<Record<string, number>>({})
  #changes = $state(0)
  #fresh = { since: -Infinity, changes: 0, homes: [] as string[], paths: [] as string[] }

  of = (path: string): Marks => ({ hasLink: this.#linked.has(path), members: this.#members[path] ?? 0 })

  changed(): void {
    this.#changes++
  }

  /** For effects, which then run again after a change. Returns how to cancel. */
  watch(paths: string[]): () => void {
    const changes = this.#changes
    const managed = paths.filter((path) => shared.isManaged(path))
    const timer = setTimeout(() => {
      // A listing is of use without its marks.
      for (const home of new Set(managed.map(homeOf))) this.#ask(home, managed.filter((path) => homeOf(path) === home), changes).catch(() => {})
    }, QUIET_MS)
    return () => clearTimeout(timer)
  }

  async #ask(home: string, paths: string[], changes: number): Promise<void> {
    const isStale = changes !== this.#fresh.changes || performance.now() - this.#fresh.since > FRESH_MS
    if (isStale) this.#fresh = { since: performance.now(), changes, homes: [], paths: [] }
    const fresh = this.#fresh
    const unknown = paths.filter((path) => !fresh.paths.includes(path))
    fresh.paths.push(...unknown)
    if (!fresh.homes.includes(home)) {
      fresh.homes.push(home)
      const linked = (await links.list(home)).filter(isOpen).flatMap(({ path }) => path ?? [])
      if (fresh === this.#fresh) this.#linked = new Set([...[...this.#linked].filter((path) => homeOf(path) !== home), ...linked])
    }
    for (let from = 0; from < unknown.length; from += PATHS_MAX) {
      const some = unknown.slice(from, from + PATHS_MAX)
      const counts = await members.count(home, some)
      if (changes !== this.#fresh.changes) return
      const all = Object.entries({ ...this.#members, ...Object.fromEntries(some.map((path, index) => [path, counts[index] ?? 0])) })
      this.#members = Object.fromEntries(all.filter(([, count]) => count > 0).slice(-REMEMBERED_MAX))
    }
  }
}

export const sharing = new Sharing()
