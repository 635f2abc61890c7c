// The files and folders of a drop, a paste or a file picker, including empty folders.
export interface Found {
  /** Relative to the destination folder: `a/b.txt`. */
  path: string
  /** `null` for a folder. */
  file: File | null
  /** The browser could not read it, like a link to nothing, or a folder that the user may not open. */
  isUnreadable?: true
}

/** Must be called during the event, because the data of a drop is empty afterwards. */
export function foundIn(data: DataTransfer): Promise<Found[]> {
  const entries = [...data.items].map((item) => item.webkitGetAsEntry()).filter((entry) => entry !== null)
  if (entries.length > 0) return Promise.all(entries.map((entry) => below(entry, ''))).then((lists) => lists.flat())
  return Promise.resolve(foundInPicker(data.files))
}

export function foundInPicker(files: Iterable<File>): Found[] {
  return [...files].map((file) => ({ path: file.webkitRelativePath || file.name, file }))
}

/** Whether a paste is meant for a text field. */
export const isTyping = ({ target }: Event): boolean => target instanceof HTMLInputElement || target instanceof HTMLTextAreaElement

function below(entry: FileSystemEntry, prefix: string): Promise<Found[]> {
  const path = prefix + entry.name
  return read(entry, path).catch(() => [{ path, file: null, isUnreadable: true }])
}

async function read(entry: FileSystemEntry, path: string): Promise<Found[]> {
  if (entry.isFile) {
    const file = await new Promise<File>((resolve, reject) => (entry as FileSystemFileEntry).file(resolve, reject))
    return [{ path, file }]
  }
  const found: Found[] = [{ path, file: null }]
  const reader = (entry as FileSystemDirectoryEntry).createReader()
  // A reader returns at most a hundred entries at a time, and none at the end.
  for (;;) {
    const entries = await new Promise<FileSystemEntry[]>((resolve, reject) => reader.readEntries(resolve, reject))
    if (entries.length === 0) return found
    for (const inner of entries) found.push(...(await below(inner, `${path}/`)))
  }
}
