// Entries that were cut or copied, to be pasted.
import type { Entry } from '../api/types'
import { toasts } from '../app/toasts.svelte'
import { t } from '../words/words'

interface Held {
  cut: boolean
  entries: Entry[]
}

class Clipboard {
  held = $state.raw<Held | null>(null)

  hold(entries: Entry[], cut: boolean): void {
    this.held = { cut, entries }
    toasts.say(t(cut ? 'clipboard_cut' : 'clipboard_copied', { count: entries.length }))
  }

  /** What was cut is pasted once, and what was copied any number of times. */
  take(): Held | null {
    const { held } = this
    if (held?.cut) this.held = null
    return held
  }
}

export const clipboard = new Clipboard()
