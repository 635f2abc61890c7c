// Listens for changes on the server. Hidden pages do not listen, because each would keep a connection open.
import { eventsAddress } from '../api/files'

const AGAIN_MS = 5000
const FIGURES_MS = 1000
const lists = new Set<() => void>()
const figures = new Set<() => void>()
let recounting: ReturnType<typeof setTimeout> | undefined

/** Calls `look` soon after a change, at most once a second, so that totals agree with the lists. Returns how to stop. */
export function afterChanges(look: () => void): () => void {
  figures.add(look)
  return () => figures.delete(look)
}

function recount(): void {
  recounting ??= setTimeout(() => {
    recounting = undefined
    for (const look of figures) look()
  }, FIGURES_MS)
}

/** Refreshes all lists after an action of this page, without waiting for an event of the server. */
export function lookAgain(): void {
  for (const changed of lists) changed()
  recount()
}

export function listen(cursor: () => Promise<string>, changed: () => void): () => void {
  let source: EventSource | null = null
  let again: ReturnType<typeof setTimeout> | undefined
  let stopped = false

  async function open() {
    if (source || stopped || document.hidden) return
    try {
      const from = await cursor()
      if (stopped || source) return
      source = new EventSource(eventsAddress(from))
    } catch {
      return retry()
    }
    source.addEventListener('change', changed)
    source.addEventListener('change', recount)
    source.onerror = retry
  }

  function close() {
    clearTimeout(again)
    source?.close()
    source = null
  }

  function retry() {
    close()
    again = setTimeout(open, AGAIN_MS)
  }

  function turned() {
    if (document.hidden) return close()
    changed()
    void open()
  }

  document.addEventListener('visibilitychange', turned)
  lists.add(changed)
  void open()
  return () => {
    stopped = true
    lists.delete(changed)
    document.removeEventListener('visibilitychange', turned)
    close()
  }
}
