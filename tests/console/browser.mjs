#!/usr/bin/env node
// Tests the web page in a browser, with a node of its own: what a person does and sees.
// Owns: ${XDG_CACHE_HOME:-~/.cache}/onggi-browser, where npm installs packages. Nothing is written to the tree.
//
//     ONGGI_BIN=target/debug/onggi node tests/console/browser.mjs [SUITE…]
import { execFileSync, spawnSync } from 'node:child_process'
import { copyFileSync, existsSync, mkdirSync, readdirSync } from 'node:fs'
import { homedir } from 'node:os'
import { join } from 'node:path'

const here = join(import.meta.dirname, 'browser')
const room = join(process.env.XDG_CACHE_HOME || join(homedir(), '.cache'), 'onggi-browser')
const browser = program('chromium', 'chromium-browser', 'google-chrome')
// The same engine without Chromium's own windows, each of which takes seconds to open.
const shell = program('chromium-headless-shell') ?? browser
// The viewer of PDFs and the handling of passkeys are not part of the engine.
const IN_WHOLE_BROWSER = ['previews', 'factors']

if (!process.env.ONGGI_BIN || !existsSync(process.env.ONGGI_BIN)) fail('set ONGGI_BIN to the onggi binary (cargo build makes target/debug/onggi)')
if (!browser) fail('no Chromium: sudo apt-get install -y chromium')
mkdirSync(room, { recursive: true })
for (const name of ['package.json', 'package-lock.json']) copyFileSync(join(here, name), join(room, name))
execFileSync('npm', ['ci', '--ignore-scripts', '--no-audit', '--no-fund'], { cwd: room, stdio: ['ignore', 'ignore', 'inherit'] })

const all = readdirSync(here).flatMap((file) => /^(.+)\.test\.mjs$/.exec(file)?.[1] ?? [])
const named = process.argv.slice(2)
const suites = named.length > 0 ? named : all
const passed = [
  run(suites.filter((name) => IN_WHOLE_BROWSER.includes(name)), browser),
  run(suites.filter((name) => !IN_WHOLE_BROWSER.includes(name)), shell),
]
process.exit(passed.every(Boolean) ? 0 : 1)

function run(names, executable) {
  // Without files, Node would look for tests by itself.
  if (names.length === 0) return true
  const files = names.map((name) => join(here, `${name}.test.mjs`))
  const env = { ...process.env, ONGGI_BROWSER: executable, ONGGI_BROWSER_MODULES: room }
  const reporters = ['spec', join(here, 'failures.mjs')].flatMap((name) => [`--test-reporter=${name}`, '--test-reporter-destination=stdout'])
  // Sequentially, because each suite runs a node and a browser.
  return spawnSync(process.execPath, ['--test', '--test-concurrency=1', ...reporters, ...files], { env, stdio: 'inherit' }).status === 0
}

function program(...names) {
  return (process.env.PATH ?? '').split(':').flatMap((folder) => names.map((name) => join(folder, name))).find(existsSync)
}

function fail(reason) {
  console.error(`browser: ${reason}`)
  process.exit(1)
}
