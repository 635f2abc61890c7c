// Short messages at the bottom of the page, which screen readers announce. Some have a button, for example to undo.
import { inWords } from '../words/errors'
import { t } from '../words/words'

export interface Toast {
  id: number
  text: string
  bad: boolean
  action?: { text: string; run: () => void }
}

const SHOWN_MS = 8000
const SHOWN_MAX = 4

class Toasts {
  list = $state.raw<Toast[]>([])
  #next = 0

  say(text: string, action?: Toast['action']): void {
    this.#add({ id: this.#next++, text, bad: false, action })
  }

  failed(error: unknown): void {
    this.#add({ id: this.#next++, text: inWords(error), bad: true })
  }

  close(id: number): void {
    this.list = this.list.filter((toast) => toast.id !== id)
  }

  #add(toast: Toast): void {
    this.list = [...this.list, toast].slice(-SHOWN_MAX)
    setTimeout(() => this.close(toast.id), SHOWN_MS)
  }
}

export const toasts = new Toasts()

/** Browsers have no `navigator.clipboard` over plain HTTP. */
function copyByEvent(text: string): void {
  const fill = (event: ClipboardEvent) => (event.clipboardData?.setData('text/plain', text), event.preventDefault())
  document.addEventListener('copy', fill)
  const isCopied = document.execCommand('copy')
  document.removeEventListener('copy', fill)
  if (!isCopied) throw new Error(t('plain_http'))
}

export async function copyText(text: string): Promise<void> {
  try {
    if (isSecureContext) await navigator.clipboard.writeText(text)
    else copyByEvent(text)
    toasts.say(t('copied'))
  } catch (error) {
    toasts.failed(error)
  }
}
