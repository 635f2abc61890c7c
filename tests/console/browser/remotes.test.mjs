// Tests remotes on the page: an admin adds them, and makes them a tier, a mirror and a source. The remote is a second node.
import assert from 'node:assert/strict'
import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { after, before, test } from 'node:test'
import { Node, rootPassword } from './node.mjs'
import { Browser } from './person.mjs'
import { s3 } from './s3.mjs'

const pictures = join(process.env.ONGGI_BROWSER_MODULES, 'looks')
mkdirSync(pictures, { recursive: true })
const keys = ['browser-tests', rootPassword]
const admin = { name: 'root', password: rootPassword }
let node, other, browser, root, page

before(async () => {
  browser = await Browser.start()
  node = await Node.start({ settings: ['remotes.allowed_networks=127.0.0.0/8'] })
  other = await Node.start()
  for (const path of ['/cold', '/copy', '/old', '/old/first']) assert.equal(await s3(other.s3, keys, 'PUT', path), 200)
  assert.equal(await s3(node.s3, keys, 'PUT', '/jars'), 200)
  root = await browser.person()
  await root.signIn(node, admin)
  page = root.page
})
after(async () => {
  await browser?.end()
  await node?.end()
  await other?.end()
})

const shoot = (name) => page.screenshot({ path: join(pictures, `${name}.png`) })
const closed = () => page.waitForSelector('dialog', { state: 'detached' })
const shows = (title, text) => root.card(title).getByText(text).first().waitFor()

test('an admin adds, checks and changes remotes, and makes one a tier', async () => {
  await page.goto(`${node.web}/server/remotes`)
  for (const name of ['cold', 'copy', 'old']) {
    await root.clicks('Add remote')
    await page.getByLabel('Name of the remote').fill(name)
    await page.getByLabel('Address with the bucket').fill(`${other.s3}/${name}`)
    await page.getByLabel('Access key').fill(keys[0])
    if (name === 'cold') {
      await page.getByLabel('Secret key').fill('a wrong secret')
      await root.clicks('Save')
      await page.locator('dialog [role=alert]').waitFor()
      await root.checkAccessibility('a new remote')
      await shoot('remote-new')
    }
    await page.getByLabel('Secret key').fill(keys[1])
    await root.clicks('Save')
    await closed()
  }
  for (const [limit, shown] of [['5', 'cold · at most 5 MB per second'], ['', 'cold · not in use']]) {
    await root.clicks('Edit cold')
    await page.getByLabel('Limit per second').fill(limit)
    if (limit) await page.getByLabel('Secret key').fill(keys[1])
    await root.clicks('Save')
    await shows('Remotes', shown)
    await closed()
  }
  await root.clicks('Check cold')
  await page.getByText('cold works.').waitFor()

  await page.getByLabel('Storage class').fill('cold')
  await root.card('Tiers').getByLabel('Remote').selectOption('cold')
  await root.clicks('Add tier')
  await shows('Remotes', 'tier of COLD')
  await root.checkAccessibility('remotes')
  await shoot('remotes')
  await root.clicks('Remove cold')
  await page.getByText('It cannot be removed while it is in use: tier of COLD.').waitFor()
  await root.clicks('Cancel')
})

test('a bucket gets a default class, a source and a mirror', async () => {
  await page.goto(`${node.web}/buckets/jars?settings`)
  await root.card('Quota').getByRole('spinbutton').fill('7')
  await root.card('Quota').getByRole('button', { name: 'Save' }).click()
  await shows('Quota', 'of 7 GB')
  await page.getByLabel('Default class').fill('COLD')
  await root.card('Storage class').getByRole('button', { name: 'Save' }).click()
  await shows('Storage class', 'New files get the class COLD.')
  await shows('Quota', 'of 7 GB')

  await root.card('Source').getByLabel('Remote').selectOption('old')
  await root.clicks('Set source')
  await shows('Source', 'All files of old are here.')
  await shows('Source', 'Files: 1 of 1.')
  await root.card('Delete this bucket').getByRole('textbox').waitFor()
  await root.card('Mirror').getByRole('combobox').selectOption('copy')
  await root.clicks('Start mirror')
  assert.equal(await s3(node.s3, keys, 'PUT', '/jars/second'), 200)
  await shows('Replication', 'Replicates to copy.')
  await shows('Mirror', 'Nothing waits to be sent.')
  assert.equal(await s3(other.s3, keys, 'HEAD', '/copy/first'), 200)
  await root.checkAccessibility('a bucket with remotes')
  await root.card('Source').scrollIntoViewIfNeeded()
  await shoot('bucket-remotes')

  for (const [button, confirmation] of [['Stop the mirror to copy', 'Stop'], ['End source', 'End source']]) {
    await root.clicks(button)
    await page.locator('dialog').getByRole('button', { name: confirmation, exact: true }).click()
    await closed()
  }
  await shows('Mirror', 'Off: nothing is mirrored.')
  await shows('Source', 'Off: this bucket has no source.')
  await page.goto(`${node.web}/buckets/jars`)
  await root.row('second').dblclick()
  await page.locator('dialog dl').getByText('COLD').waitFor()
})

test('a lifecycle rule gets transitions, and keeps them when something else changes', async () => {
  const stored = async () => (await page.request.get(`${node.web}/account/buckets/jars/settings/lifecycle`)).text()
  await page.goto(`${node.web}/buckets/jars?settings`)
  await root.card('Lifecycle').getByRole('button', { name: 'Add rule' }).click()
  const dialog = page.locator('dialog')
  const save = () => dialog.getByRole('button', { name: 'Save' }).click().then(closed)
  await dialog.getByLabel('Name').fill('old')
  for (const [days, name] of [['30', 'STANDARD_IA'], ['90', 'COLD']]) {
    await root.clicks('Add a transition')
    await dialog.getByLabel('Move files after days').last().fill(days)
    await dialog.getByLabel('To the class').last().fill(name)
  }
  await root.checkAccessibility('a rule with transitions')
  await shoot('transitions')
  await save()
  await shows('Lifecycle', 'Files move to STANDARD_IA after 30 days. Files move to COLD after 90 days.')
  const before = await stored()
  await root.clicks('Edit the rule old')
  await dialog.getByLabel('Name').fill('older')
  await save()
  assert.equal(await stored(), before.replace('>old<', '>older<'))
})
