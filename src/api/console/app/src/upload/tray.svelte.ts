// All uploads of this page. Only a few run at the same time.
// Owns: their order, pauses, retries, and questions about existing names. Does not own: sending the data (`transfer`).
import { ApiError } from '../api/http'
import { inWords } from '../words/errors'
import { t } from '../words/words'
import type { Door } from './door'
import type { Found } from './dropped'
import { Rate } from './rate'
import { isAt, recall, sameFile, unfinished, type Remembered } from './remembered'
import { CHUNK_BYTES, abandon, transferred, type OnConflict } from './transfer'

const RUNNING_MAX = 3
const RETRIES_MAX = 8
const RETRY_MS = 1000
const RETRY_MS_MAX = 30_000
const PROBE_MS = 2000

export type UploadState = 'waiting' | 'running' | 'paused' | 'asking' | 'done' | 'skipped' | 'failed'
export type Choice = 'replace' | 'keep both' | 'skip'

export class Upload {
  state = $state<UploadState>('waiting')
  sent = $state(0)
  problem = $state('')
  onConflict: OnConflict = 'ask'
  retries = 0
  stop = new AbortController()

  constructor(
    readonly door: Door,
    readonly file: File,
    readonly path: string,
  ) {}
}

class Tray {
  uploads = $state.raw<Upload[]>([])
  /** Uploads of an earlier visit. They continue when the user selects the files again. */
  interrupted = $state.raw<Remembered[]>([])
  /** Folders that could not be made, and entries that could not be read. They cannot be retried. */
  refused = $state.raw<{ path: string; problem: string }[]>([])
  /** Whether uploads wait because the server cannot be reached. */
  isOffline = $state(false)
  speed = $state(0)
  asking = $derived(this.uploads.find((upload) => upload.state === 'asking'))
  total = $derived(this.uploads.reduce((sum, upload) => sum + upload.file.size, 0))
  sent = $derived(this.uploads.reduce((sum, upload) => sum + upload.sent, 0))
  active = $derived(this.uploads.filter((upload) => ['waiting', 'running', 'asking'].includes(upload.state)).length)

  #home!: Door
  #forAll: Choice | null = null
  #rate = new Rate()
  #travelled = 0
  #probing: Promise<boolean> | null = null

  /** Sets the destination of uploads that name no other. Must be called first. */
  leadTo(door: Door): void {
    this.#home = door
    this.interrupted = unfinished(door)
  }

  /** Shows the uploads of an earlier visit to another destination, too. */
  recallAt(door: Door): void {
    const known = (kept: Remembered) =>
      this.interrupted.some(({ session }) => session === kept.session) || this.uploads.some((upload) => isOf(kept, upload))
    this.interrupted = [...this.interrupted, ...unfinished(door).filter((kept) => !known(kept))]
  }

  async add(folder: string, coming: Found[] | Promise<Found[]>, door = this.#home): Promise<void> {
    const found = await coming
    const refuse = (path: string, problem: string) => (this.refused = [...this.refused, { path, problem }])
    for (const { path, file, isUnreadable } of found) {
      if (isUnreadable) refuse(path, t('tray_unreadable'))
      else if (!file) await door.makeFolder(`${folder}/${path}`).catch((error: unknown) => refuse(path, inWords(error)))
    }
    const uploads = found.flatMap(({ path, file }) => (file ? [new Upload(door, file, `${folder}/${path}`)] : []))
    if (this.active === 0) this.#forAll = null
    this.interrupted = this.interrupted.filter((kept) => !uploads.some((upload) => isOf(kept, upload)))
    this.uploads = [...this.uploads, ...uploads]
    this.#fill()
  }

  /** Uploads a file as the new version of the one at `path`, whatever its own name is. */
  replace(path: string, file: File): void {
    this.uploads = [...this.uploads, Object.assign(new Upload(this.#home, file, path), { onConflict: 'replace' })]
    this.#fill()
  }

  pause(upload: Upload): void {
    upload.state = 'paused'
    upload.stop.abort()
    this.#fill()
  }

  resume(upload: Upload): void {
    upload.retries = 0
    upload.problem = ''
    upload.state = 'waiting'
    this.#fill()
  }

  cancel(upload: Upload): void {
    upload.stop.abort()
    this.uploads = this.uploads.filter((other) => other !== upload)
    if (upload.state !== 'done') this.#abandon(upload)
    this.#fill()
  }

  /** Removes finished uploads from the list. */
  clear(): void {
    this.uploads = this.uploads.filter((upload) => !['done', 'skipped'].includes(upload.state))
    this.refused = []
  }

  async dismiss(kept: Remembered): Promise<void> {
    await abandon(kept.session)
    this.interrupted = this.interrupted.filter((other) => other !== kept)
  }

  answer(choice: Choice, forAll: boolean): void {
    if (forAll) this.#forAll = choice
    for (const upload of this.uploads) {
      if (upload.state === 'asking') {
        this.#decide(upload, choice)
        if (!forAll) break
      }
    }
    this.#fill()
  }

  #fill(): void {
    const running = this.uploads.filter((upload) => upload.state === 'running').length
    const next = this.uploads.filter((upload) => upload.state === 'waiting').slice(0, Math.max(0, RUNNING_MAX - running))
    for (const upload of next) void this.#run(upload)
  }

  async #run(upload: Upload): Promise<void> {
    upload.state = 'running'
    const { signal } = (upload.stop = new AbortController())
    try {
      await this.#checkName(upload)
      signal.throwIfAborted()
      const { door, file, path, onConflict } = upload
      await transferred({ door, file, path, onConflict, signal, progress: (bytes) => this.#progress(upload, bytes) })
      upload.sent = upload.file.size
      upload.state = 'done'
    } catch (error) {
      const wasOffline = !signal.aborted && error instanceof ApiError && error.status === 0 && (await this.#reconnected())
      if (!signal.aborted && wasOffline) return this.#run(upload)
      if (!signal.aborted) this.#failed(upload, error)
    }
    this.#fill()
  }

  /**
   * Waits until the server answers, and returns whether it did not at first. A request also ends without an answer if
   * its file cannot be read, for which waiting does not help.
   */
  #reconnected(): Promise<boolean> {
    const probe = async () => {
      while (this.active > 0 && !(await isReachable())) {
        this.isOffline = true
        await new Promise((resolve) => setTimeout(resolve, PROBE_MS))
      }
      const wasOffline = this.isOffline
      this.isOffline = false
      return wasOffline
    }
    return (this.#probing ??= probe().finally(() => (this.#probing = null)))
  }

  /** Checks whether the name of a large file exists before it is sent. The upload of a small file checks it, too. */
  async #checkName(upload: Upload): Promise<void> {
    if (upload.onConflict !== 'ask' || upload.file.size <= CHUNK_BYTES) return
    if (await upload.door.isTaken(upload.path)) throw new ApiError(409, 'conflict', '')
  }

  #progress(upload: Upload, bytes: number): void {
    if (bytes > upload.sent) upload.retries = 0
    this.#travelled += Math.max(0, bytes - upload.sent)
    // Some browsers count the headers of the request, too.
    upload.sent = Math.min(bytes, upload.file.size)
    this.#rate.add(performance.now(), this.#travelled)
    this.speed = this.#rate.perSecond
  }

  #failed(upload: Upload, error: unknown): void {
    const conflict = error instanceof ApiError && error.status === 409 && ['conflict', 'exists'].includes(error.code)
    if (conflict && upload.onConflict === 'ask') {
      upload.sent = 0
      if (this.#forAll) this.#decide(upload, this.#forAll)
      else upload.state = 'asking'
      return
    }
    const lost = error instanceof ApiError && (error.passing || error.status === 404 || error.code === 'incorrect_offset')
    if (lost && upload.retries < RETRIES_MAX) return this.#later(upload)
    upload.state = 'failed'
    upload.problem = inWords(error)
  }

  #later(upload: Upload): void {
    upload.state = 'running'
    const wait = Math.min(RETRY_MS * 2 ** upload.retries++, RETRY_MS_MAX)
    const { signal } = upload.stop
    setTimeout(() => {
      if (!signal.aborted) void this.#run(upload)
    }, wait)
  }

  /** Cancels the session of an upload. If this fails, the upload is shown as interrupted at the next visit. */
  #abandon({ door, path, file }: Upload): void {
    const kept = recall(door, path, file)
    if (kept) abandon(kept.session).catch(() => {})
  }

  #decide(upload: Upload, choice: Choice): void {
    if (choice === 'skip') {
      upload.state = 'skipped'
      this.#abandon(upload)
    } else {
      upload.onConflict = choice
      upload.state = 'waiting'
    }
  }
}

const isReachable = () => fetch('/favicon.svg', { method: 'HEAD', cache: 'no-store' }).then(() => true, () => false)

const isOf = (kept: Remembered, { door, path, file }: Upload) => isAt(kept, door) && sameFile(kept, path, file)

export const tray = new Tray()
