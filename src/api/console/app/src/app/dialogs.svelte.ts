// The dialog that is open, and its subject.
import type { Entry, FileEntry } from '../api/types'

export type Open =
  | { is: 'new folder' | 'rewind' | 'activity'; folder: string }
  | { is: 'rename' | 'share' | 'give'; entry: Entry }
  | { is: 'versions'; entry: FileEntry; among: Entry[] }
  | { is: 'edit' | 'comments'; entry: FileEntry }
  | { is: 'move' | 'copy'; entries: Entry[] }
  | { is: 'move across'; entries: Entry[]; to: string }
  | { is: 'keys' }

class Dialogs {
  open = $state.raw<Open | null>(null)
  /** The list from which the preview was opened. Its file is in the URL. */
  previewedAmong = $state.raw<Entry[]>([])
  close = (): void => {
    this.open = null
  }
}

export const dialogs = new Dialogs()
