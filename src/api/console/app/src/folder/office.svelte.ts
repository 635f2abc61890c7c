// The editor for office files, if the server has one.
import { officeAddress, officeEndings } from '../api/files'
import type { FileEntry } from '../api/types'
import { kindOf } from './kind'

class Office {
  #endings = $state.raw<string[]>()

  /** Asks until the server has answered once. */
  async load(): Promise<void> {
    this.#endings ??= await officeEndings().catch(() => undefined)
  }

  /** Returns how to open a file in the editor, if it knows the type. Pictures are better off in the preview. */
  opener(file: FileEntry): (() => void) | undefined {
    const ending = /\.([^.]+)$/.exec(file.name)?.[1]?.toLowerCase() ?? ''
    if (!this.#endings?.includes(ending) || kindOf(file) === 'image') return undefined
    return () => void window.open(officeAddress(file.id), '_blank', 'noopener')
  }
}

export const office = new Office()
