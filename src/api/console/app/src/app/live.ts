// Listens for changes on the server. Hidden pages do not listen, because each would keep a connection open.
import { eventsAddress } from '../api/files'

const AGAIN_MS = 5000
const lists = new Set<() => void>()

/** Refreshes all lists after an action of this page, without waiting for an event of the server. */
export function lookAgain(): void {
  for (const changed of lists) changed()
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
