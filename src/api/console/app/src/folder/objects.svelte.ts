// The objects in a folder of a bucket, in pages and in the order of their keys, and the deletion of many.
import * as api from '../api/buckets'
import type { ObjectPage, ObjectVersion } from '../api/buckets'
import { ApiError } from '../api/http'
import type { Entry } from '../api/types'
import { sorted, type Order } from './order'

export interface Place {
  bucket: string
  /** The beginning of the keys: empty, or with a slash at the end. */
  folder: string
  /** Only names that begin with it. */
  begins: string
  /** If it is not empty: the objects at any depth whose keys have all of its words, in any letter case. */
  query: string
  /** Whether deleted objects are shown, too. */
  deleted: boolean
}

/** A search reads at most so many pages of keys before it shows what it has, and stops earlier with enough. */
const SEARCHED_PAGES_MAX = 20
const FOUND_ENOUGH = 200
const folded = (text: string) => text.normalize('NFC').toLowerCase()

export class Objects {
  /** `null` until the first answer. */
  entries = $state.raw<Entry[] | null>(null)
  /** Whether everything came at once. Only then it can be sorted. */
  isWhole = $state(false)
  hasMore = $state(false)
  order = $state.raw<Order>({ by: 'name', down: false })
  loading = $state(true)
  error = $state.raw<unknown>(null)

  #found = new Map<string, ObjectVersion>()
  #listed: Entry[] = []
  #next: string | null = null
  #left = new AbortController()

  #place: Place = { bucket: '', folder: '', begins: '', query: '', deleted: false }

  /** The rows stay until the answer, unless they are of another folder. */
  open(place: Place): void {
    const { bucket, folder, query } = this.#place
    if (place.bucket !== bucket || place.folder !== folder || place.query !== query) this.entries = null
    this.#place = place
    this.#listed = []
    void this.refresh()
  }

  sort(order: Order): void {
    this.order = order
    this.#show()
  }

  of(entry: Entry): ObjectVersion | undefined {
    return this.#found.get(entry.id)
  }

  close(): void {
    this.#left.abort()
  }

  /** Lists again what is shown. */
  async refresh(): Promise<void> {
    const shown = this.#listed.length
    await this.#ask(async (signal) => {
      const pages = [await this.#page(undefined, signal)]
      const count = () => pages.reduce((sum, page) => sum + page.objects.length + page.folders.length, 0)
      for (let next = pages[0]?.next; next && count() < shown; next = pages.at(-1)?.next) pages.push(await this.#page(next, signal))
      this.#found.clear()
      this.#listed = []
      this.isWhole = pages.length === 1 && !pages[0]?.next
      pages.forEach((page) => this.#take(page))
    })
  }

  more = (): void => {
    const next = this.#next
    if (next && !this.loading) void this.#ask(async (signal) => this.#take(await this.#page(next, signal)))
  }

  async #ask(load: (signal: AbortSignal) => Promise<void>): Promise<void> {
    this.#left.abort()
    const { signal } = (this.#left = new AbortController())
    this.loading = true
    this.error = null
    try {
      await load(signal)
      this.#show()
    } catch (error) {
      if (!signal.aborted) this.error = error
    }
    if (!signal.aborted) this.loading = false
  }

  async #page(after: string | undefined, signal: AbortSignal): Promise<ObjectPage> {
    const { bucket, folder, begins, query, deleted } = this.#place
    const prefix = folder + begins
    if (!query) return api.list(bucket, { prefix, after, deleted }, signal)
    // S3 has no index of names.
    const words = folded(query).split(/\s+/)
    const objects: ObjectVersion[] = []
    for (let pages = 0; pages < SEARCHED_PAGES_MAX && objects.length < FOUND_ENOUGH; pages++) {
      const page = await api.list(bucket, { prefix, after, deleted, recursive: true }, signal)
      objects.push(...page.objects.filter(({ key }) => !key.endsWith('/') && words.every((word) => folded(key).includes(word))))
      after = page.next ?? undefined
      if (!after) break
    }
    return { objects, folders: [], next: after ?? null }
  }

  #take({ objects, folders, next }: ObjectPage): void {
    const { folder, query } = this.#place
    // Some programs store an empty object for the folder itself.
    const files = objects.filter(({ key }) => key !== folder)
    for (const object of files) this.#found.set(object.key, object)
    const entries = [...files.map((object) => fileOf(object, query ? parentOf(object.key) : folder)), ...folders.map((key) => folderOf(key, folder))]
    this.#listed.push(...entries.sort((a, b) => (a.path < b.path ? -1 : 1)))
    this.#next = next ?? null
  }

  #show(): void {
    this.hasMore = this.#next !== null
    this.entries = this.isWhole ? sorted(this.#listed, this.order) : [...this.#listed]
  }
}

export const parentOf = (key: string): string => key.slice(0, key.lastIndexOf('/') + 1)

export function fileOf({ key, version, size, modified, media_type }: ObjectVersion, folder: string): Entry & { type: 'file' } {
  return { type: 'file', id: key, path: key, name: key.slice(folder.length), rev: version, size, modified, mime_type: media_type }
}

function folderOf(key: string, folder: string): Entry {
  const name = key.slice(folder.length, -1) || '/'
  return { type: 'folder', id: key, path: key, name }
}

const PAGE = 1000
/** More are not counted before they are deleted, and not brought back at once. */
export const COUNTED_MAX = 10_000

/** Returns how many objects the entries have, up to `COUNTED_MAX` and some more. */
export async function counted(bucket: string, entries: Entry[]): Promise<number> {
  let count = entries.filter(({ type }) => type === 'file').length
  for (const { path } of entries.filter(({ type }) => type === 'folder')) {
    let after: string | undefined
    do {
      const page = await api.list(bucket, { prefix: path, recursive: true, after })
      count += page.objects.length
      after = page.next ?? undefined
    } while (after && count <= COUNTED_MAX)
  }
  return count
}

/** Deletes objects, and everything in folders. It can be stopped. */
export class Removal {
  count = $state(0)
  problem = $state.raw<ApiError | null>(null)
  /** With these marks, the objects can be brought back. */
  marks: { key: string; version: string }[] = []
  #stopped = false

  constructor(readonly bucket: string) {}

  stop(): void {
    this.#stopped = true
  }

  async run(entries: Entry[]): Promise<void> {
    const files = entries.filter(({ type }) => type === 'file').map(({ path }) => ({ key: path }))
    for (let at = 0; at < files.length && !this.#stopped; at += PAGE) await this.#remove(files.slice(at, at + PAGE))
    for (const { path } of entries.filter(({ type }) => type === 'folder')) {
      let after: string | undefined
      do {
        const page = await api.list(this.bucket, { prefix: path, recursive: true, after })
        if (page.objects.length > 0) await this.#remove(page.objects.map(({ key }) => ({ key })))
        after = page.next ?? undefined
      } while (after && !this.#stopped)
    }
  }

  async #remove(objects: { key: string }[]): Promise<void> {
    for (const { key, mark, error, error_detail } of await api.remove(this.bucket, objects)) {
      if (error) this.problem ??= new ApiError(400, 'invalid', error, { ...error_detail })
      else this.count++
      if (mark) this.marks.push({ key, version: mark })
    }
  }
}

/** Brings deleted objects back by deleting their marks, which takes no space. */
export async function bringBack({ bucket, marks }: Removal): Promise<void> {
  for (let at = 0; at < marks.length; at += PAGE) await api.remove(bucket, marks.slice(at, at + PAGE))
}
