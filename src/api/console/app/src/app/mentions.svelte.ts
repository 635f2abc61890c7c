// How many mentions of the user are new on this device.
import * as comments from '../api/comments'

const COUNTED_MAX = 20

class Mentions {
  #times = $state.raw<number[]>([])
  /** The time of the newest mention that the user has seen in the list. It is the server's, whatever this clock says. */
  #seen = $state(0)
  #key = ''
  unseen = $derived(this.#times.filter((time) => time > this.#seen).length)

  belongTo(user: string): void {
    this.#key = `onggi.mentions.${user}`
    this.#seen = Number(localStorage.getItem(this.#key))
  }

  async look(): Promise<void> {
    this.#times = (await comments.mentions(COUNTED_MAX)).mentions.map(({ time }) => Date.parse(time))
  }

  /** Counts these and all older ones as seen. Returns those that were new. */
  markSeen(shown: comments.Mention[]): comments.Mention[] {
    const before = this.#seen
    this.#seen = Math.max(before, ...shown.map(({ time }) => Date.parse(time)))
    localStorage.setItem(this.#key, String(this.#seen))
    return shown.filter(({ time }) => Date.parse(time) > before)
  }
}

export const mentions = new Mentions()
