#!/usr/bin/env node
// Tests the web page in a browser, with a node of its own: what a person does and sees.
// Owns: ${XDG_CACHE_HOME:-~/.cache}/onggi-browser, where npm installs packages. Nothing is written to the tree.
//
//     ONGGI_BIN=target/debug/onggi node tests/console/browser.mjs [SUITE…]
import { execFileSync, spawnSync } from 'node:child_process'
import { copyFileSync, existsSync, mkdirSync } from 'node:fs'
import { homedir } from 'node:os'
import { join } from 'node:path'

const here = join(import.meta.dirname, 'browser')
const room = join(process.env.XDG_CACHE_HOME || join(homedir(), '.cache'), 'onggi-browser')
const browser = (process.env.PATH ?? '').split(':').flatMap((folder) => ['chromium', 'chromium-browser', 'google-chrome'].map((name) => join(folder, name))).find(existsSync)

if (!process.env.ONGGI_BIN || !existsSync(process.env.ONGGI_BIN)) fail('set ONGGI_BIN to the onggi binary (cargo build makes target/debug/onggi)')
if (!browser) fail('no Chromium: sudo apt-get install -y chromium')
mkdirSync(room, { recursive: true })
for (const name of ['package.json', 'package-lock.json']) copyFileSync(join(here, name), join(room, name))
execFileSync('npm', ['ci', '--ignore-scripts', '--no-audit', '--no-fund'], { cwd: room, stdio: ['ignore', 'ignore', 'inherit'] })

const all = ['files', 'finding', 'previews', 'office', 'looks', 'many', 'rewind', 'uploads', 'people', 'factors', 'sharing', 'teams', 'spaces', 'comments', 'giving', 'buckets', 'operators', 'directory', 'mail', 'access', 'cluster']
const named = process.argv.slice(2)
const suites = (named.length > 0 ? named : all).map((name) => join(here, `${name}.test.mjs`))
const environment = { ...process.env, ONGGI_BROWSER: browser, ONGGI_BROWSER_MODULES: room }
// Sequentially, because each suite runs a node and a browser.
const { status } = spawnSync(process.execPath, ['--test', '--test-concurrency=1', '--test-reporter=spec', ...suites], { env: environment, stdio: 'inherit' })
process.exit(status ?? 1)

function fail(reason) {
  console.error(`browser: ${reason}`)
  process.exit(1)
}
