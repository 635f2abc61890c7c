// Tests administration: root signs in with the secret of its access key, creates a user and sees the state of the
// server. Users create a key for S3, and a password for a phone.
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { mkdirSync } from 'node:fs'
import { createServer } from 'node:http'
import { join } from 'node:path'
import { json } from 'node:stream/consumers'
import { test } from 'node:test'
import { scanned } from './camera.mjs'
import { rootPassword } from './node.mjs'
import { s3 } from './s3.mjs'
import { stage } from './stage.mjs'

const pictures = join(process.env.ONGGI_BROWSER_MODULES, 'looks')
mkdirSync(pictures, { recursive: true })
const eve = { name: 'eve', password: 'a third kiln in the rain' }
let node, browser, ana
stage((set) => ({ node, browser, ana } = set), { settings: ['notifications.allowed_networks=127.0.0.0/8'] })

test('only admins see the page of the server', async () => {
  assert.equal(await ana.page.locator('nav >> text=Server').count(), 0)
  for (const address of ['overview', 'server/cluster']) {
    await ana.page.goto(`${node.web}/${address}`)
    await ana.page.waitForSelector('text=Only administrators can open this page.')
  }
})

test('an admin takes somebody in, changes them, and lets them go', async () => {
  const root = await browser.person()
  await root.signIn(node, { name: 'root', password: rootPassword })
  const { page } = root
  await page.click('nav >> text=Server')
  await page.waitForSelector('text=/Does not survive the loss of a disk at the moment. Users can store [0-9.]+ .B more./')
  await page.screenshot({ path: join(pictures, 'the server.png') })
  await root.checkAccessibility('the server')
  await page.click('text=New user')
  await page.fill('dialog >> label:has-text("User name") + input', eve.name)
  await page.fill('dialog >> input[type=password]', eve.password)
  await page.fill('dialog >> input[type=number]', '5')
  await root.checkAccessibility('a new user')
  await page.click('dialog >> button[type=submit]')
  await page.waitForSelector('text=0 B of 5 GB used')

  const guest = await browser.person()
  await guest.signIn(node, eve)
  await guest.context.close()

  await page.click('[aria-label="Edit eve"]')
  await root.checkAccessibility('a user')
  await page.click('dialog >> text=Disable')
  await page.waitForSelector('dialog >> text=Enable')
  await page.click('dialog >> [aria-label=Close]')
  await page.waitForSelector('text=disabled')

  await page.click('[aria-label="Edit eve"]')
  await page.click('dialog >> text=Delete user')
  await page.waitForSelector('dialog >> text=eve has no files')
  await page.click('dialog >> button:text-is("Delete eve")')
  await page.waitForSelector('[aria-label="Edit eve"]', { state: 'detached' })
  root.isContent()
  await root.context.close()
})

test('an admin adds a target, and a user sends it the events of a bucket', async (context) => {
  const root = await browser.person()
  await root.signIn(node, { name: 'root', password: rootPassword })
  await root.page.goto(`${node.web}/server`)
  const receiver = createServer().listen(0, '127.0.0.1')
  context.after(() => receiver.close().closeAllConnections())
  await once(receiver, 'listening')
  await root.page.getByLabel('Name of the target').fill('orders')
  await root.page.getByLabel('Its address').fill(`http://127.0.0.1:${receiver.address().port}/`)
  await root.clicks('Add target')
  await root.page.waitForSelector('text=events waiting: 0')

  const { page } = ana
  await page.goto(`${node.web}/buckets`)
  const { csrf } = await (await page.request.get(`${node.web}/console/session`)).json()
  const post = (path, data) => page.request.post(`${node.web}/account/buckets${path}`, { data, headers: { 'X-Onggi-CSRF': csrf } })
  await post('', { name: 'told', versioning: false, object_lock: false })
  await page.goto(`${node.web}/buckets/told?settings`)
  const card = ana.card('Events')
  await card.getByLabel('Name of the target').fill('orders')
  await card.getByLabel('A file is deleted').check()
  await card.getByLabel('Only names that end with').fill('.jpg')
  await card.getByRole('button', { name: 'Save', exact: true }).click()
  await page.getByRole('button', { name: 'Events: on' }).waitFor()
  assert.equal(await card.getByLabel('Only names that end with').inputValue(), '.jpg')
  await ana.checkAccessibility('the events of a bucket')
  const event = once(receiver, 'request')
  for (const key of ['a.txt', 'b.jpg']) await post(`/told/upload?key=${key}`, 'x')
  const [request, response] = await event
  assert.equal((await json(request)).Key, 'told/b.jpg')
  response.end()
  await card.getByLabel('Name of the target').fill('')
  await card.getByRole('button', { name: 'Save', exact: true }).click()
  await page.getByRole('button', { name: 'Events', exact: true }).waitFor()
  await page.request.delete(`${node.web}/account/buckets/told?with_objects=true`, { headers: { 'X-Onggi-CSRF': csrf } })

  await root.clicks('Remove orders')
  await root.clicks('Remove')
  await root.page.waitForSelector('text=events waiting', { state: 'detached' })
  root.isContent()
  await root.context.close()
})

test('an admin sets a rate limit and lifts it', async () => {
  const root = await browser.person()
  await root.signIn(node, { name: 'root', password: rootPassword })
  await root.page.goto(`${node.web}/server`)
  const card = root.card('Rate limits')
  await card.getByLabel('Its name or key').fill('ana')
  await card.getByLabel('Requests per second').fill('500')
  await card.getByLabel('MB per second').fill('2.5')
  await root.clicks('Set limit')
  await card.getByText('User · 500 requests per second · 2.5 MB per second').waitFor()
  await root.checkAccessibility('rate limits')
  await root.clicks('Lift the limit of ana')
  await card.locator('li').waitFor({ state: 'detached' })
  root.isContent()
  await root.context.close()
})

test('the files of somebody who goes are named, and go to somebody else', async () => {
  const fay = { name: 'fay', password: 'a fourth kiln at noon' }
  node.takeIn(fay)
  const leaving = await browser.person()
  await leaving.signIn(node, fay)
  await leaving.page.setInputFiles('input[data-role=files]', { name: 'notes.txt', mimeType: 'text/plain', buffer: Buffer.from('to be kept') })
  await leaving.sees('notes.txt')
  await leaving.context.close()

  const root = await browser.person()
  await root.signIn(node, { name: 'root', password: rootPassword })
  const { page } = root
  await page.click('nav >> text=Server')
  await page.click('[aria-label="Edit fay"]')
  await page.click('dialog >> text=Delete user')
  await page.waitForSelector('dialog >> li:has-text("1 file, 10 B")')
  await page.click('dialog >> text=Copy the files to another user first')
  await page.fill('dialog >> label:has-text("User or team space that receives the files") + input', 'ana')
  await root.checkAccessibility('the end of a user')
  await page.screenshot({ path: join(pictures, 'the end of a user.png') })
  await page.click('dialog >> button:text-is("Copy the files, then delete fay")')
  await page.waitForSelector('text=The files are in “/Files of fay” in the drive of ana.')
  await page.waitForSelector('[aria-label="Edit fay"]', { state: 'detached' })
  root.isContent()
  await root.context.close()

  await ana.page.click('nav >> text=Files')
  await ana.sees('Files of fay')
})

test('an admin sees who grows, and limits a bucket', async () => {
  const root = await browser.person()
  await root.signIn(node, { name: 'root', password: rootPassword })
  const { page } = root
  await page.click('nav >> text=Server')
  await root.card('Users').locator('li', { hasText: 'ana' }).getByText('10 B used · +10 B in 30 days').waitFor()
  await root.clicks('Edit the bucket ana--drive')
  await page.waitForSelector('dialog figcaption:has-text("10 B now")')
  await page.waitForSelector('dialog >> text=This is the drive of ana.')
  await root.clicks('Close')

  await page.click('nav >> text=Buckets')
  await root.clicks('New bucket')
  await page.getByLabel('Name', { exact: true }).fill('jars')
  await root.clicks('Create')
  await page.getByRole('button', { name: 'Settings' }).click()
  await root.card('Quota').getByRole('spinbutton').fill('2')
  await root.card('Quota').getByRole('button', { name: 'Save' }).click()
  await page.waitForSelector('text=Saved.')
  await page.click('nav >> text=Server')
  await root.card('Buckets').getByText('0 B of 2 GB used').waitFor()
  root.isContent()
  await root.context.close()
})

test('the field of a quota has the unit of the figures beside it, and saving does not change it', async () => {
  const root = await browser.person()
  await root.signIn(node, { name: 'root', password: rootPassword })
  const { page } = root
  const { csrf } = await (await page.request.get(`${node.web}/console/session`)).json()
  const save = async () => (await Promise.all([page.waitForResponse((answer) => answer.request().method() === 'PATCH'), root.clicks('Save')]))[0].json()
  for (const [quota_bytes, ...shown] of [[1_234_567_891, '1.23', 'GB'], [2.5e12, '2.5', 'TB'], [15 * 2 ** 30, '16.11', 'GB']]) {
    await page.request.patch(`${node.web}/admin/v1/buckets/jars`, { data: { quota_bytes }, headers: { 'X-Onggi-CSRF': csrf } })
    await page.goto(`${node.web}/server`)
    await root.clicks('Edit the bucket jars')
    assert.deepEqual([await page.inputValue('dialog input'), await page.inputValue('dialog select')], shown)
    assert.equal((await save()).quota_bytes, quota_bytes)
  }
  await page.waitForSelector('dialog >> text=0 B of 16 GB used')
  await page.selectOption('dialog select', 'TB')
  assert.equal((await save()).quota_bytes, 16.11e12)
  root.isContent()
  await root.context.close()
})

test('an admin lands on the overview', async () => {
  const root = await browser.person()
  const { page } = root
  await page.goto(node.web)
  await root.enter({ name: 'root', password: rootPassword }, 'h1:has-text("Overview")')
  await root.card('Safety').getByText('Does not survive the loss of a disk').waitFor()
  await root.card('Requests').locator('b').getByText(/^[1-9]/).waitFor()
  await page.waitForSelector('text=These figures cover less than a day')
  await root.card('Largest buckets').locator('li').first().getByText('ana--drive').waitFor()
  await root.card('Growth').getByText(/[1-9][0-9]* B now/).waitFor()
  await root.checkAccessibility('the overview')

  const [now_ms, hourMs] = [Date.UTC(2026, 0, 2, 12, 10), 3_600_000]
  const interval = (hours, requests) => ({ start_ms: now_ms - hours * hourMs, requests, client_errors: 0, server_errors: 1, bytes_received: 0, bytes_sent: 0 })
  const hosts = [{ host: 1, since_ms: now_ms - 30 * hourMs }, { host: 2, since_ms: now_ms - hourMs }, { host: 3, since_ms: null }]
  await page.route('**/admin/v1/traffic', (route) => route.fulfill({ json: { now_ms, interval_ms: 300_000, hosts, intervals: [interval(23, 1000), interval(0, 234)] } }))
  await page.reload()
  await page.getByText(/The last 24 hours.+less than a day of Machine 2\..+The requests of Machine 3 are missing/).waitFor()
  await root.card('Requests').getByText('1,234').waitFor()
  root.isContent()
  await root.context.close()
})

test('a key for S3 stands in the lines that are ready to be copied', async () => {
  const { page } = ana
  await page.click('nav >> text=Connect')
  await page.fill('label:has-text("Description") + input', 'backups')
  await page.click('text=Create key')
  const key = await page.locator('[role=status] code').first().textContent()
  await page.waitForSelector(`pre:has-text("AWS_ACCESS_KEY_ID=${key}")`)
  await ana.checkAccessibility('how to connect')
  await page.waitForSelector(`dd:has-text("${node.web}/remote.php/dav/files/ana")`)
  await page.click('[aria-label="Delete the key backups"]')
  await page.waitForSelector('dialog >> text=lose their access at once')
  await ana.clicks('Delete')
  await page.waitForSelector('[aria-label="Delete the key backups"]', { state: 'detached' })
})

test('a limited key says what it may do, and may do no more', async () => {
  const { page } = ana
  const create = async (name) => {
    await page.fill('label:has-text("Description") + input', name)
    await page.click('text=Create key')
  }
  await page.click('text=Limit this key')
  await create('camera')
  await page.waitForSelector('text=Choose at least one limit.')
  await page.fill('label:has-text("Buckets") + input', 'My photos')
  await page.waitForSelector('text=“My” cannot be the name of a bucket.')
  await page.fill('label:has-text("Buckets") + input', '')
  await page.click('button:text-is("ana--drive")')
  await page.check('label:has-text("Read only") input')
  await page.selectOption('label:has-text("Expires") select', 'on a date')
  await page.fill('input[type=date]', '2999-01-31')
  await page.screenshot({ path: join(pictures, 'a limited key.png') })
  await ana.checkAccessibility('the limits of a key')
  await create('camera')
  await page.waitForSelector('li:has-text("camera") >> text=ana--drive, read only, until Jan 31, 2999')

  const { s3: endpoint } = await (await page.request.get(`${node.web}/account`)).json()
  const key = await page.locator('[role=status] code').allTextContents()
  assert.equal(await s3(endpoint, key, 'GET', '/ana--drive'), 200)
  assert.equal(await s3(endpoint, key, 'PUT', '/ana--drive/new.txt'), 403)
  assert.equal(await s3(endpoint, key, 'GET', '/photos'), 403)

  await page.click('text=Limit this key')
  await page.fill('label:has-text("Buckets") + input', ' photos,backups ')
  await page.fill('label:has-text("begin with") + input', 'a*b/')
  await create('two buckets')
  await page.waitForSelector('li:has-text("two buckets") >> text=/^a\\*b/… in photos, backups$/')
})

test('what the page cannot put in a line is shown as it is', async () => {
  const root = await browser.person()
  await root.signIn(node, { name: 'root', password: rootPassword })
  const { page } = root
  const { csrf } = await (await page.request.get(`${node.web}/console/session`)).json()
  const make = async (data) => {
    const answer = await page.request.post(`${node.web}/admin/v1/users/ana/keys`, { data, headers: { 'X-Onggi-CSRF': csrf } })
    assert.equal(answer.status(), 200)
  }
  const statement = { Effect: 'Allow', Action: 's3:GetObject', Resource: 'arn:aws:s3:::photos/<b>*' }
  await make({ description: 'by hand', policy: JSON.stringify({ Statement: [statement] }) })
  // The server refuses a key that has expired when the request arrives, which may take long on a busy machine.
  const expires = Date.now() + 4000
  await make({ description: 'soon over', expires_ms: expires })
  await page.waitForFunction((time) => Date.now() > time, expires)
  await page.click('nav >> text=Server')
  await page.click('[aria-label="Edit ana"]')
  await page.waitForSelector('dialog li:has-text("soon over") em:text-is("expired")')
  await page.click('dialog li:has-text("by hand") >> text=limited by a policy')
  await page.waitForSelector('dialog pre:has-text("arn:aws:s3:::photos/<b>*")')
  await root.checkAccessibility('the keys of a user')
  root.isContent()
  await root.context.close()
})

test('a broker becomes a target, with its options and without showing its password', async (t) => {
  const broker = createServer().listen(0, '127.0.0.1')
  t.after(() => broker.close())
  await once(broker, 'listening')
  const root = await browser.person()
  const { page } = root
  await root.signIn(node, { name: 'root', password: rootPassword })
  await page.goto(`${node.web}/server`)
  const card = root.card('Targets of events')
  await card.getByLabel('Name of the target').fill('sensors')
  await card.getByLabel('Its address').fill(`mqtt://127.0.0.1:${broker.address().port}`)
  for (const [label, text] of [['Topic', 'kilns/events'], ['User name', 'onggi'], ['Password', 'of the broker']]) await card.getByLabel(label).fill(text)
  await card.getByLabel('QoS').selectOption('2')
  await root.checkAccessibility('a broker')
  await root.clicks('Add target')
  await card.getByText('sensors:mqtt').waitFor()
  const { targets } = await root.asks(node, 'GET', '/admin/v1/notification-targets')
  assert.deepEqual(targets.find(({ kind }) => kind === 'mqtt').options, { topic: 'kilns/events', username: 'onggi', qos: '2' })

  await root.asks(node, 'POST', '/account/buckets', { name: 'sensed' })
  await page.goto(`${node.web}/buckets/sensed?settings`)
  await root.card('Events').getByLabel('Name of the target').fill('sensors:mqtt')
  await root.card('Events').getByRole('button', { name: 'Save', exact: true }).click()
  await page.getByRole('button', { name: 'Events: on' }).waitFor()
  assert.match(await (await page.request.get(`${node.web}/account/buckets/sensed/settings/notification`)).text(), /:sensors:mqtt</)
  root.isContent()
  await root.context.close()
})

test('a password for a phone is read by its camera', async () => {
  const { page } = ana
  await ana.opensSetting('Devices')
  await page.fill('label:has-text("Description") + input', 'phone')
  await page.click('button:text-is("Create")')
  const password = await scanned(page)
  await ana.checkAccessibility('an app password')
  const phone = await browser.person()
  const answer = await phone.page.request.get(`${node.web}/account`, { headers: { Authorization: `Basic ${btoa(`ana:${password}`)}` } })
  assert.equal(answer.status(), 200)
  await phone.context.close()
})

test('the page complained of nothing', () => ana.isContent())
