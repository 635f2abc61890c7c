#!/usr/bin/env node
// Checks that the committed build of the web page equals a new build of its sources, and that its first load is small.
// With --lint: checks its sources and its tests with ESLint, and its sources against the types of the server's APIs.
// Owns: a copy of the sources in ${XDG_CACHE_HOME:-~/.cache}/onggi-console, with what npm installs. Nothing is written
// to the tree.
import { execFileSync } from 'node:child_process'
import { appendFileSync, cpSync, existsSync, mkdirSync, readFileSync, readdirSync, rmSync } from 'node:fs'
import { homedir } from 'node:os'
import { join } from 'node:path'
import { gzipSync } from 'node:zlib'

// As in src/api/console/app/package.json (`engines`).
const NODE_VERSION_MIN = 26
const FIRST_LOAD_BYTES_MAX = 90_000
// As in src/api/console/assets.rs.
const COMPRESSED_FROM_BYTES = 512
const page = join(import.meta.dirname, '../../src/api/console')
const lints = process.argv.includes('--lint')
// Both checks may run at once.
const room = join(process.env.XDG_CACHE_HOME || join(homedir(), '.cache'), 'onggi-console', lints ? 'lint' : '')

if (Number.parseInt(process.versions.node) < NODE_VERSION_MIN) {
  const line = `NOT TESTED: the web page builds with Node ${NODE_VERSION_MIN} or newer, this is ${process.versions.node}`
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

const problems = [...differences(join(page, 'dist'), rebuilt()), ...tooLarge(join(page, 'dist'))]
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
  const npm = (...command) => execFileSync('npm', command, { cwd: sources, stdio: ['ignore', lints ? 'inherit' : 'ignore', 'inherit'], env })
  npm('ci', '--ignore-scripts')
  return { sources, npm }
}

function differences(committed, made) {
  const names = new Set([...filesBelow(committed), ...filesBelow(made)])
  const differs = (name) => {
    const [one, other] = [join(committed, name), join(made, name)]
    return !existsSync(one) || !existsSync(other) || !readFileSync(one).equals(readFileSync(other))
  }
  return [...names].filter(differs).map((name) => `dist/${name} is not what the sources make: run \`npm run build\` in src/api/console/app`)
}

/** Checks the size of the first load: the page and all files that it names, compressed as the server sends them. */
function tooLarge(folder) {
  const named = [...readFileSync(join(folder, 'index.html'), 'utf8').matchAll(/(?:src|href)="\/(assets\/[^"]+)"/g)].map((match) => match[1])
  const sent = (file) => {
    const plain = readFileSync(join(folder, file))
    return plain.length < COMPRESSED_FROM_BYTES ? plain : gzipSync(plain, { level: 9 })
  }
  const bytes = ['index.html', ...named].reduce((sum, file) => sum + sent(file).length, 0)
  return bytes > FIRST_LOAD_BYTES_MAX ? [`the first load is ${bytes} bytes, more than ${FIRST_LOAD_BYTES_MAX}`] : []
}

function filesBelow(folder) {
  return readdirSync(folder, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => join(entry.parentPath, entry.name).slice(folder.length + 1))
}
