// Notices changes in spaces and in what others share. It polls, because a stream of events for each of them would use
// up the connections that a browser opens to one server.
import * as files from '../api/files'
import { ApiError } from '../api/http'
import { pathOf } from '../api/members'
import { repeat } from '../app/asked.svelte'
import { shared } from './shared.svelte'

const ROUND_MS = 4000
/** A round asks this many drives. If there are more, they take turns. */
const DRIVES_PER_ROUND = 8

/** Calls `changed` after a change in one of them, and when the user gains or loses one. Returns how to stop. */
export function watchShared(changed: () => void): () => void {
  /** By the prefix of the drive. A drive that has been asked goes to the end. */
  const cursors = new Map<string, string | undefined>()
  let knownBefore: string | undefined

  /** Returns whether the drive has changed. One without a cursor may have. */
  async function ask(home: string): Promise<boolean> {
    let cursor = cursors.get(home)
    try {
      const page = cursor ? await files.listMore(cursor) : undefined
      const isQuiet = page && page.entries.length === 0 && !page.has_more
      cursor = isQuiet ? page.cursor : await files.latestCursor(home)
      return !isQuiet
    } catch (error) {
      if (!cursor || (error instanceof ApiError && error.passing)) return false
      // The cursor is too old, or the share has ended.
      cursor = undefined
      return true
    } finally {
      cursors.delete(home)
      cursors.set(home, cursor)
    }
  }

  return repeat(ROUND_MS, async () => {
    if (!shared.folders) await shared.load().catch(() => {})
    const all = shared.folders ?? []
    // A file that is shared by itself has no feed of changes, but the list has its revision.
    const known = all.map(({ root, entry }) => `${root} ${entry?.rev}`).join()
    const homes = all.filter(({ entry }) => !entry).map(pathOf)
    for (const home of cursors.keys()) if (!homes.includes(home)) cursors.delete(home)
    for (const home of homes) cursors.set(home, cursors.get(home))
    const answers = await Promise.all([...cursors.keys()].slice(0, DRIVES_PER_ROUND).map(ask))
    if (knownBefore !== undefined && (known !== knownBefore || answers.includes(true))) changed()
    knownBefore = known
  })
}
