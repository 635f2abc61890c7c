#!/usr/bin/env node
// Checks that the committed build of the web page equals a new build of its sources, and that its first load is small.
// With --lint: checks its sources and its tests with ESLint, and its sources against the types of the server's APIs.
// Owns: a copy of the sources in ${XDG_CACHE_HOME:-~/.cache}/onggi-console, with what npm installs. Nothing is written
// to the tree.
import { execFileSync } from 'node:child_process'
import { appendFileSync, cpSync, existsSync, mkdirSync, readFileSync, readdirSync, rmSync } from 'node:fs'
import { homedir } from 'node:os'
import { join } from 'node:path'
import { brotliDecompressSync, gunzipSync } from 'node:zlib'

const FIRST_LOAD_BYTES_MAX = 90_000
const page = join(import.meta.dirname, '../../src/api/console')
const lints = process.argv.includes('--lint')
// Both checks may run at once.
const room = join(process.env.XDG_CACHE_HOME || join(homedir(), '.cache'), 'onggi-console', lints ? 'lint' : '')

const [major, minor] = process.versions.node.split('.').map(Number)
// The versions that Vite supports (package.json, `engines`).
if (major < 20 || (major === 20 && minor < 19) || (major === 22 && minor < 12)) {
  const line = `NOT TESTED: the web page builds with Node 20.19 or newer, this is ${process.versions.node}`
  console.log(line)
  if (process.env.ONGGI_NOT_TESTED) appendFileSync(process.env.ONGGI_NOT_TESTED, `${line}\n`)
  process.exit(0)
}

if (lints) {
  const { sources, npm } = installed()
  cpSync(import.meta.dirname, join(sources, 'tests'), { recursive: true })
  npm('run', 'lint')
  npm('run', 'check')
  process.exit(0)
}

const problems = [...differences(join(page, 'dist'), rebuilt()), ...unequalForms(join(page, 'dist')), ...tooLarge(join(page, 'dist'))]
for (const problem of problems) console.error(`console: ${problem}`)
console.log(`${problems.length === 0 ? 1 : 0} passed, ${problems.length} failed`)
process.exit(problems.length === 0 ? 0 : 1)

function rebuilt() {
  installed().npm('run', 'build')
  return join(room, 'dist')
}

function installed() {
  const [sources, out] = [join(room, 'api/console/app'), join(room, 'dist')]
  mkdirSync(sources, { recursive: true })
  for (const name of readdirSync(sources)) if (name !== 'node_modules') rmSync(join(sources, name), { recursive: true })
  cpSync(join(page, 'app'), sources, { recursive: true, filter: (file) => !file.includes('node_modules') })
  // The page shares its Korean refusals with the server.
  cpSync(join(page, '../../foundation/formats/language'), join(room, 'foundation/formats/language'), { recursive: true })
  const env = { ...process.env, ONGGI_CONSOLE_OUT: out, ONGGI_CONSOLE_DOCS: join(page, '../../../docs') }
  const npm = (...command) => execFileSync('npm', command, { cwd: sources, stdio: ['ignore', 'ignore', 'inherit'], env })
  npm('ci', '--ignore-scripts')
  return { sources, npm }
}

/** Compares all files but the compressed ones, which may differ between versions of Node (see `unequalForms`). */
function differences(committed, made) {
  const plain = (folder) => filesBelow(folder).filter((file) => !/\.(br|gz)$/.test(file))
  const names = new Set([...plain(committed), ...plain(made)])
  const differs = (name) => {
    const [one, other] = [join(committed, name), join(made, name)]
    return !existsSync(one) || !existsSync(other) || !readFileSync(one).equals(readFileSync(other))
  }
  return [...names].filter(differs).map((name) => `dist/${name} is not what the sources make: run \`npm run build\` in src/api/console/app`)
}

function unequalForms(folder) {
  return filesBelow(folder)
    .filter((file) => /\.(br|gz)$/.test(file))
    .filter((file) => {
      const bytes = readFileSync(join(folder, file))
      const plain = file.endsWith('.br') ? brotliDecompressSync(bytes) : gunzipSync(bytes)
      return !plain.equals(readFileSync(join(folder, file.slice(0, -3))))
    })
    .map((file) => `dist/${file} is not its plain form, compressed`)
}

/** Checks the size of the first load: the page and all files that it names. */
function tooLarge(folder) {
  const named = [...readFileSync(join(folder, 'index.html'), 'utf8').matchAll(/(?:src|href)="\/(assets\/[^"]+)"/g)].map((match) => match[1])
  // The smallest files have no compressed form.
  const sent = (file) => readFileSync([`${file}.gz`, file].map((name) => join(folder, name)).find(existsSync))
  const bytes = ['index.html', ...named].reduce((sum, file) => sum + sent(file).length, 0)
  return bytes > FIRST_LOAD_BYTES_MAX ? [`the first load is ${bytes} bytes, more than ${FIRST_LOAD_BYTES_MAX}`] : []
}

function filesBelow(folder) {
  return readdirSync(folder, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => join(entry.parentPath, entry.name).slice(folder.length + 1))
}
