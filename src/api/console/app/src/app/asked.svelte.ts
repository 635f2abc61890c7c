// Answers of the server that a page shows. Invariant: a failed refresh keeps the last answer, and an older answer never
// replaces a newer one.
export class Asked<T> {
  /** `undefined` until the first answer. */
  value = $state.raw<T>()
  /** Why the last request failed. */
  error = $state.raw<unknown>(null)
  #question: () => Promise<T>
  #sent = 0
  #answered = 0

  constructor(question: () => Promise<T>) {
    this.#question = question
  }

  ask = async (): Promise<void> => {
    const turn = ++this.#sent
    const [outcome] = await Promise.allSettled([this.#question()])
    if (turn < this.#answered) return
    this.#answered = turn
    if (outcome.status === 'fulfilled') this.value = outcome.value
    this.error = outcome.status === 'rejected' ? outcome.reason : null
  }
}

/** Sends the first request at once. */
export function asked<T>(question: () => Promise<T>): Asked<T> {
  const answer = new Asked(question)
  void answer.ask()
  return answer
}

/** Runs `look` now, and again `ms` after each run has ended, but not while the page is hidden. Returns how to stop. */
export function repeat(ms: number, look: () => Promise<unknown>): () => void {
  let isStopped = false
  async function run() {
    if (!document.hidden) await look()
    if (!isStopped) timer = setTimeout(run, ms)
  }
  let timer = setTimeout(run)
  return () => {
    isStopped = true
    clearTimeout(timer)
  }
}
