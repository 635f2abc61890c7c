// Tests several people who use one browser in turn, and the uploads that they left unfinished.
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { large } from './disk.mjs'
import { user } from './node.mjs'
import { stage } from './stage.mjs'

const bob = { name: 'bob', password: 'another kiln at noon' }
let node, ana
/** While this is true, uploads create their session, but send no data. */
let held = false
stage((set) => {
  ;({ node, ana } = set)
  return ana.page.route('**/files/upload/*', (route) => held || route.continue())
})

const give = (file) => ana.page.setInputFiles('input[data-role=files]', file)

/** Starts an upload and returns the URL of its session. */
async function begin(path, answer) {
  held = true
  await give(path)
  if (answer) await ana.page.click(`dialog >> text=${answer}`)
  const begun = await ana.page.waitForFunction(() => JSON.parse(localStorage.getItem('onggi.uploads') ?? '[]').at(-1)?.session)
  return node.web + (await begun.jsonValue())
}

test('who comes next finds nothing of who was there before, and who comes back does', async () => {
  node.takeIn(bob)
  const session = await begin(large('secret.bin', 20))
  await ana.page.waitForSelector('text=secret.bin')
  await ana.signOut()
  held = false
  await ana.enter(bob)
  assert.equal(await ana.page.locator('text=secret.bin').count(), 0)
  await ana.signOut()
  await ana.enter(user)
  await ana.page.waitForSelector('text=Interrupted')

  const status = async () => (await ana.page.request.get(session)).status()
  assert.equal(await status(), 200)
  await ana.page.click('[aria-label="Cancel secret.bin"]')
  await ana.page.waitForSelector('text=Interrupted', { state: 'detached' })
  assert.equal(await status(), 404)
})

test('what an app shared and nobody saw goes with whoever signs out', async () => {
  await ana.page.evaluate(async () => {
    const cache = await caches.open('onggi.shared')
    await cache.put('/share-target/1/secret.txt', new Response('secret'))
  })
  await ana.signOut()
  assert.equal(await ana.page.evaluate(() => caches.has('onggi.shared')), false)
  await ana.enter(user)
})

test('what was to be a new version can still be kept beside the old one', async () => {
  await give({ name: 'twice.bin', mimeType: 'text/plain', buffer: Buffer.from('the old one') })
  await ana.sees('twice.bin')
  const path = large('twice.bin', 20)
  const session = await begin(path, 'New version')
  ana.page.once('dialog', (dialog) => dialog.accept())
  await ana.page.reload()
  held = false
  await ana.page.waitForSelector('text=Interrupted')
  await give(path)
  await ana.page.click('dialog >> text=Keep both')
  await ana.sees('twice (1).bin')
  const old = await ana.page.request.get(`${node.web}/files/download?path=/twice.bin`)
  assert.equal(await old.text(), 'the old one')
  assert.equal((await ana.page.request.get(session)).status(), 404)
})

test('the page complained of nothing', () => ana.isContent())
