// Tests uploads of folders, and of large files despite interruptions.
import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { runInNewContext } from 'node:vm'
import { MIB, digest, folder, large } from './disk.mjs'
import { stage } from './stage.mjs'

let node, ana
stage((set) => ({ node, ana } = set))

async function stored(path) {
  const response = await ana.page.request.get(`${node.web}/files/download?path=${encodeURIComponent(path)}`)
  assert.equal(response.status(), 200)
  return createHash('sha256').update(await response.body()).digest('hex')
}

test('a folder comes as it is', async () => {
  mkdirSync(join(folder, 'tree/sub'), { recursive: true })
  writeFileSync(join(folder, 'tree/sub/a.txt'), 'a')
  writeFileSync(join(folder, 'tree/b.txt'), 'b')
  await ana.page.setInputFiles('input[data-role=folder]', join(folder, 'tree'))
  for (const name of ['a.txt', 'b.txt']) await ana.hasUploaded(name)
  await ana.row('tree').getByText('2 B').waitFor()
  await ana.page.goto(`${node.web}/drive/tree`)
  await ana.sees('b.txt')
  await ana.page.goto(`${node.web}/drive/tree/sub`)
  await ana.sees('a.txt')
  await ana.page.goto(`${node.web}/drive`)
})

test('what is dropped goes where it is dropped', async () => {
  mkdirSync(join(folder, 'dropped/empty'), { recursive: true })
  writeFileSync(join(folder, 'dropped/c.txt'), 'c')
  writeFileSync(join(folder, 'on its row.txt'), 'd')
  await ana.drop([join(folder, 'dropped')], ana.page.locator('header').first())
  await ana.sees('dropped')
  await ana.drop([join(folder, 'on its row.txt')], ana.row('dropped'))
  for (const name of ['c.txt', 'on its row.txt']) await ana.page.locator('li[data-state=done]', { hasText: name }).waitFor()
  await ana.page.goto(`${node.web}/drive/dropped`)
  for (const name of ['empty', 'c.txt', 'on its row.txt']) await ana.sees(name)
  await ana.page.goto(`${node.web}/drive`)
})

test('a bad name does not stop a drop, and is named', async () => {
  mkdirSync(join(folder, 'mixed/what?'), { recursive: true })
  writeFileSync(join(folder, 'mixed/good.txt'), 'good')
  await ana.page.goto(`${node.web}/drive`)
  await ana.sees('tree')
  await ana.drop([join(folder, 'mixed')], ana.page.locator('header').first())
  await ana.hasUploaded('good.txt')
  await ana.page.waitForSelector('li[data-state=failed]:has-text("mixed/what?")')
  await ana.page.waitForSelector('h2:text-is("1 item was not uploaded")')
  await ana.clicks('Clear finished')
})

test('an upload waits for the connection', async () => {
  await ana.context.setOffline(true)
  await ana.page.setInputFiles('input[data-role=files]', { name: 'patient.txt', mimeType: 'text/plain', buffer: Buffer.from('later') })
  await ana.page.waitForSelector('text=Waiting for the connection.')
  await ana.context.setOffline(false)
  await ana.hasUploaded('patient.txt')
})

test('a file is dragged up to a folder of the path', async () => {
  const { page } = ana
  await page.goto(`${node.web}/drive/mixed`)
  await ana.row('good.txt').hover()
  await page.mouse.down()
  await page.mouse.move(600, 400, { steps: 3 })
  const { x, y } = await page.getByRole('link', { name: 'Home' }).boundingBox()
  await page.mouse.move(x + 10, y + 10, { steps: 3 })
  await page.mouse.up()
  await page.waitForSelector('text=Moved.')
  await page.getByRole('link', { name: 'Home' }).click()
  await ana.sees('good.txt')
})

test('a picture from the clipboard is uploaded', async () => {
  await ana.page.waitForSelector('[role=grid]')
  await ana.page.evaluate(() => {
    const clipboardData = new DataTransfer()
    clipboardData.items.add(new File(['seen'], 'screenshot.png', { type: 'image/png' }))
    document.querySelector('[role=grid]').dispatchEvent(new ClipboardEvent('paste', { clipboardData, bubbles: true, cancelable: true }))
  })
  await ana.sees('screenshot.png')
})

/**
 * Returns what the page's service worker stores of a file that an app shares. The worker runs here, because browsers
 * accept no worker with the certificate of a test.
 */
async function keptByWorker(file) {
  const kept = []
  let listener, answer
  const cache = { put: async (address, response) => kept.push([address, await response.text()]) }
  const surroundings = { URL, Response, crypto, caches: { open: async () => cache }, addEventListener: (_, given) => (listener = given) }
  runInNewContext(readFileSync(join(import.meta.dirname, '../../../src/api/console/dist/worker.js'), 'utf8'), surroundings)
  const body = new FormData()
  body.append('files', file)
  listener({ request: new Request(`${node.web}/share-target`, { method: 'POST', body }), respondWith: (given) => (answer = given) })
  assert.equal((await answer).headers.get('location'), `${node.web}/drive`)
  return kept
}

/** Opens the page with these stored files and returns its dialog. */
async function shared(kept) {
  await ana.page.evaluate(async (entries) => {
    const cache = await caches.open('onggi.shared')
    for (const [address, text] of entries) await cache.put(address, new Response(text))
  }, kept)
  await ana.page.goto(`${node.web}/drive`)
  const question = ana.page.locator('dialog')
  await question.waitFor()
  return question
}

test('what another app shares is uploaded once the person says so', async () => {
  const kept = await keptByWorker(new File(['of an app'], 'a picture & more.txt'))
  const question = await shared([...kept, [`/share-target/1/${encodeURIComponent('tree/..\\b.txt')}`, 'of a website']])
  await question.getByText('a picture & more.txt').waitFor()
  assert.equal(await ana.page.locator('li[data-state]').count(), 0)
  await question.getByRole('button', { name: 'Upload', exact: true }).click()
  for (const name of ['a picture & more.txt', 'tree..b.txt']) {
    await ana.page.locator('li[data-state=done]', { hasText: name }).waitFor()
    await ana.sees(name)
  }
  await ana.page.reload()
  await ana.sees('a picture & more.txt')
  assert.equal(await ana.page.locator('li[data-state], dialog').count(), 0)
})

test('what a website sends unasked is discarded', async () => {
  const question = await shared([['/share-target/2/unwanted.txt', 'of a website']])
  await question.getByRole('button', { name: 'Discard' }).click()
  await question.waitFor({ state: 'detached' })
  await ana.page.reload()
  await ana.sees('a picture & more.txt')
  assert.equal(await ana.page.locator('li[data-state], dialog').count(), 0)
  assert.equal(await ana.row('unwanted.txt').count(), 0)
})

const full = { status: 507, json: { error: { code: 'quota_exceeded', message: 'the drive is full' } } }

test('a full drive is said to be full, at once', async () => {
  const begins = /[/]files[/]upload[?]/
  await ana.page.route(begins, (route) => route.fulfill(full))
  await ana.page.setInputFiles('input[data-role=files]', { name: 'too much.txt', mimeType: 'text/plain', buffer: Buffer.from('more') })
  await ana.page.waitForSelector('text=failed: the drive is full')
  await ana.page.unroute(begins)
  await ana.page.click('[aria-label="Cancel too much.txt"]')
})

test('what came before the drive was full is not sent again', async () => {
  const path = large('filling.bin', 20)
  const pieces = '**/files/upload/*'
  const begins = []
  let isFull = true
  await ana.page.route(pieces, (route) => {
    const begin = /bytes (\d+)-/.exec(route.request().headers()['content-range'] ?? '')?.[1]
    if (begin) begins.push(Number(begin) / MIB)
    return isFull && begin > 0 ? route.fulfill(full) : route.continue()
  })
  await ana.page.setInputFiles('input[data-role=files]', path)
  await ana.page.waitForSelector('text=failed: the drive is full')
  isFull = false
  await ana.page.click('[aria-label="Retry filling.bin"]')
  await ana.page.locator('li[data-state=done]', { hasText: 'filling.bin' }).waitFor()
  await ana.page.unroute(pieces)
  assert.deepEqual(begins, [0, 8, 8, 16])
  assert.equal(await stored('/filling.bin'), await digest(path))
})

const PATIENCE_MS = 300_000

/**
 * Delays pieces behind this offset until the returned function is called, so that no upload ends before the test has
 * seen it begin.
 */
async function holdBehind(bytes) {
  const { promise: free, resolve: letGo } = Promise.withResolvers()
  await ana.page.route('**/files/upload/*', async (route) => {
    const begin = /bytes (\d+)-/.exec(route.request().headers()['content-range'] ?? '')?.[1]
    if (Number(begin) > bytes) await free
    await route.continue()
  })
  return letGo
}

test('200 MiB, through a kill of the server', async () => {
  const path = large('large.bin', 200)
  const begins = []
  ana.page.on('request', (request) => {
    const begin = /bytes (\d+)-/.exec(request.headers()['content-range'] ?? '')?.[1]
    if (request.method() === 'PUT' && begin) begins.push(Number(begin))
  })
  const letGo = await holdBehind(48 * MIB)
  await ana.page.setInputFiles('input[data-role=files]', path)
  while (!begins.some((begin) => begin >= 48 * MIB)) await ana.page.waitForTimeout(20)
  await node.kill()
  letGo()
  const before = begins.length
  await ana.page.waitForTimeout(1000)
  await node.start()
  const done = ana.page.locator('li[data-state=done]', { hasText: 'large.bin' })
  const failed = ana.page.locator('li[data-state=failed]', { hasText: 'large.bin' })
  await done.or(failed).first().waitFor({ timeout: PATIENCE_MS })
  if (await failed.count()) {
    await failed.getByRole('button').first().click()
    await done.waitFor({ timeout: PATIENCE_MS })
  }
  await ana.page.unroute('**/files/upload/*')
  assert.ok(Math.min(...begins.slice(before)) >= 40 * MIB, `what was stored was sent again: ${begins.slice(before, before + 3)}`)
  assert.equal(await stored('/large.bin'), await digest(path))
})

test('200 MiB, through a kill of the page', async () => {
  const path = large('again.bin', 200)
  let chunks = 0
  ana.page.on('response', (response) => (chunks += response.status() === 308 ? 1 : 0))
  await holdBehind(64 * MIB)
  await ana.page.setInputFiles('input[data-role=files]', path)
  while (chunks < 8) await ana.page.waitForTimeout(20)
  await ana.losePage()
  await ana.page.goto(`${node.web}/drive`)
  await ana.page.waitForSelector('text=Interrupted')
  const begins = []
  ana.page.on('request', (request) => begins.push(/bytes (\d+)-/.exec(request.headers()['content-range'] ?? '')?.[1] ?? NaN))
  await ana.page.setInputFiles('input[data-role=files]', path)
  await ana.page.locator('li[data-state=done]', { hasText: 'again.bin' }).waitFor({ timeout: PATIENCE_MS })
  const first = begins.map(Number).find((begin) => !Number.isNaN(begin))
  assert.ok(first >= 48 * MIB, `it began anew at ${first}`)
  assert.equal(await stored('/again.bin'), await digest(path))
  ana.isContent()
})
