// One step at a time of a sign-in or a change of factors, and why the last one failed.
import { inWords } from '../words/errors'
import { t } from '../words/words'

export class Steps {
  problem = $state('')
  #busy = false

  /** A step that is begun during another one is dropped, because a code works only once. */
  async run(step: () => Promise<unknown>): Promise<void> {
    if (this.#busy) return
    this.#busy = true
    this.problem = ''
    try {
      await step()
    } catch (error) {
      this.problem = error instanceof DOMException ? t('factor_no_answer') : inWords(error)
    }
    this.#busy = false
  }
}
