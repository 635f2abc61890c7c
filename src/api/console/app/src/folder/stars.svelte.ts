// The entries to which the user has given a star, in all drives.
import * as files from '../api/files'
import type { Entry } from '../api/types'

class Stars {
  ids = $state.raw<ReadonlySet<string>>(new Set())
  #changes = 0

  async load(): Promise<Entry[]> {
    const changes = this.#changes
    const entries = await files.listStarredOfOthers()
    let cursor: string | null = null
    do {
      const page = await files.listStarred(cursor)
      entries.push(...page.entries)
      cursor = page.cursor ?? null
    } while (cursor)
    // The answer may be older than a change of this page.
    if (changes === this.#changes) this.ids = new Set(entries.map(({ id }) => id))
    return entries
  }

  async set(entries: Entry[], isStarred: boolean): Promise<void> {
    for (const { id } of entries) {
      await files.star(id, isStarred)
      this.#changes++
      this.ids = new Set(isStarred ? [...this.ids, id] : [...this.ids].filter((other) => other !== id))
    }
  }

  areOnAll = (entries: Entry[]): boolean => entries.every(({ id }) => this.ids.has(id))
}

export const stars = new Stars()
