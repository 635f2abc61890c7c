// Downloads of entries. Several become one ZIP archive, unless their names do not fit into one URL.
import { homeOf } from '../api/place'
import type { Entry } from '../api/types'
import { chain, isWithin, parentOf } from './path'

/** Many proxies refuse longer ones. */
const ADDRESS_CHARS_MAX = 7500

export interface Source {
  file: (path: string) => string
  archive: (folder: string) => string
}

/** `isAll`: the entries are all that their folder has. */
export function download(entries: Entry[], source: Source, isAll = false): void {
  const paths = new Set(entries.map(({ path }) => path))
  const outermost = entries.filter(({ path }) => !chain(parentOf(path)).some((above) => paths.has(above)))
  for (const home of new Set(outermost.map(({ path }) => homeOf(path)))) {
    for (const address of addresses(outermost.filter(({ path }) => homeOf(path) === home), source, isAll)) {
      Object.assign(document.createElement('a'), { href: address, download: '' }).click()
    }
  }
}

function addresses(entries: Entry[], source: Source, isAll: boolean): string[] {
  const [first] = entries
  if (!first) return []
  if (entries.length === 1) return [first.type === 'file' ? source.file(first.path) : source.archive(first.path)]
  const folder = chain(parentOf(first.path)).findLast((above) => entries.every(({ path }) => isWithin(path, above))) ?? ''
  const whole = source.archive(folder)
  if (isAll) return [whole]
  const found: string[] = []
  for (const { path } of entries) {
    const only = `&${new URLSearchParams({ only: path.slice(folder.length + 1) })}`
    const last = found.at(-1)
    if (last && last.length + only.length <= ADDRESS_CHARS_MAX) found[found.length - 1] = last + only
    else found.push(whole + only)
  }
  return found
}
