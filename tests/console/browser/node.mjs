// Runs an `onggi server` with a user. Tests may kill and restart it.
import { spawn, spawnSync } from 'node:child_process'
import { closeSync, mkdtempSync, openSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'

export const user = { name: 'ana', password: 'a quiet kiln at dawn' }
export const rootPassword = 'of-the-browser-tests'
const keys = { ONGGI_ROOT_ACCESS_KEY: 'browser-tests', ONGGI_ROOT_SECRET_KEY: rootPassword, ONGGI_STORAGE_DETECT_DEVICES: 'false' }
const minioKeys = { MINIO_ROOT_USER: 'browser-tests', MINIO_ROOT_PASSWORD: rootPassword, ONGGI_STORAGE_DETECT_DEVICES: 'false' }
const START_MS_MAX = 120_000
const SHOWN_LOG_LINES_MAX = 20

export class Node {
  #folder = mkdtempSync(join(tmpdir(), 'onggi-browser-'))
  #process = null
  #listen = { s3: '127.0.0.1:0', web: '127.0.0.1:0', peer: '127.0.0.1:0' }
  #options
  web = ''

  /** `joining`: the `address` and the `token` of a cluster. Without it, the server founds one. */
  constructor({ disks = 1, joining, settings = [], asMinio = false } = {}) {
    this.#options = { disks, joining, settings, asMinio }
  }

  static async start(options = {}) {
    const node = new Node(options)
    try {
      await node.start()
      if (!options.joining && !options.asMinio) node.takeIn(user)
    } catch (error) {
      // A process that is left running would keep the test run from ending.
      await node.end()
      throw error
    }
    return node
  }

  get s3() {
    return `http://${this.#listen.s3}`
  }

  takeIn({ name, password }) {
    const arguments_ = ['admin', '--endpoint', this.web, '--data-dir', this.#data, 'user', 'create', name, '--password-stdin']
    const made = spawnSync(process.env.ONGGI_BIN, arguments_, { env: environment(), input: password, encoding: 'utf8' })
    if (made.status !== 0) throw new Error(made.stderr)
  }

  /** Starts the server, with the same addresses as before if it is a restart. */
  async start() {
    const flags = Object.entries(this.#listen).flatMap(([name, address]) => [`--${name}-listen`, address])
    const { disks, joining, settings, asMinio } = this.#options
    for (const setting of settings) flags.push('--set', setting)
    for (let disk = 2; disk <= disks; disk++) flags.push('--data-dir', `${this.#data}-${disk}`)
    if (joining) flags.push('--join', joining.address, '--join-token', joining.token)
    const log = openSync(this.#log, 'a')
    const minio = ['minio', 'server', this.#data, '--address', this.#listen.s3, '--console-address', this.#listen.web]
    this.#process = spawn(process.env.ONGGI_BIN, asMinio ? minio : ['server', '--data-dir', this.#data, ...flags], { env: environment(asMinio), stdio: ['ignore', 'pipe', log] })
    closeSync(log)
    const ready = await this.#readyLine()
    this.web = /web=(\S+)/.exec(ready)[1]
    this.#listen = { ...this.#listen, s3: new URL(/s3=(\S+)/.exec(ready)[1]).host, web: new URL(this.web).host }
  }

  /** Kills the server, as in a crash: nothing is flushed or announced. */
  async kill() {
    if (this.#process.exitCode !== null || this.#process.signalCode !== null) return
    const ended = new Promise((resolve) => this.#process.once('exit', resolve))
    this.#process.kill('SIGKILL')
    await ended
  }

  async end() {
    await this.kill()
    rmSync(this.#folder, { recursive: true })
  }

  endOfLog() {
    return readFileSync(this.#log, 'utf8').split('\n').slice(-SHOWN_LOG_LINES_MAX).join('\n')
  }

  get #data() {
    return join(this.#folder, 'data')
  }

  get #log() {
    return join(this.#folder, 'log')
  }

  #readyLine() {
    let timer
    const ready = new Promise((resolve, reject) => {
      let text = ''
      timer = setTimeout(() => reject(new Error(`the node is not ready:\n${readFileSync(this.#log)}`)), START_MS_MAX)
      this.#process.stdout.on('data', (some) => {
        text += some
        const line = text.split('\n').find((one) => one.startsWith('onggi ready '))
        if (line) resolve(line)
      })
      this.#process.once('error', reject)
      this.#process.once('exit', () => reject(new Error(`the node ended:\n${readFileSync(this.#log)}`)))
    })
    return ready.finally(() => clearTimeout(timer))
  }
}

function environment(asMinio = false) {
  const others = Object.entries(process.env).filter(([name]) => !name.startsWith('ONGGI_'))
  return { ...Object.fromEntries(others), ...(asMinio ? minioKeys : keys) }
}
