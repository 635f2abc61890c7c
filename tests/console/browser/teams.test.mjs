// Tests teams: an admin makes one, a user opens a folder and a bucket to it, and a member loses both on leaving.
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { rootPassword } from './node.mjs'
import { stage } from './stage.mjs'

const person = { name: 'bob', password: 'another kiln at noon' }
let node, ana, root, bob
stage(async (set) => {
  ;({ node, ana } = set)
  node.takeIn(person)
  ;[root, bob] = [await set.browser.person(), await set.browser.person()]
  await root.signIn(node, { name: 'root', password: rootPassword })
  await bob.signIn(node, person)
})

const mayUpload = async () => (await (await bob.page.request.get(`${node.web}/account/buckets/jars/rights`)).json()).upload === true

test('an admin makes a team', async () => {
  await root.page.goto(`${node.web}/server/teams`)
  await root.page.getByLabel('Name of a new team').fill('R&D / Seoul')
  await root.page.keyboard.press('Enter')
  await root.page.getByLabel('User name').fill('bob')
  await root.clicks('Add')
  await root.page.getByText('1 member', { exact: true }).waitFor()
  await root.checkAccessibility('the members of a team')
})

test('a folder is shared with it', async () => {
  await ana.page.click('text=New folder')
  await ana.page.keyboard.type('plans')
  await ana.page.keyboard.press('Enter')
  await ana.select('plans')
  await ana.page.click('[role=toolbar] >> text=Share')
  await ana.page.getByLabel('Share with').selectOption('team')
  await ana.page.getByLabel('Team name').fill('r&')
  await ana.page.waitForSelector('datalist option[value="R&D / Seoul"]', { state: 'attached' })
  await ana.page.getByLabel('Team name').fill('R&D / Seoul')
  await ana.clicks('Add')
  await ana.page.getByLabel('Permission of R&D / Seoul').selectOption('editor')
  await ana.page.waitForSelector('text=Saved.')
  await ana.checkAccessibility('the teams of a folder')

  await bob.page.reload()
  await bob.page.click('nav >> text=Shared with me')
  await bob.page.locator('main li', { hasText: 'R&D / Seoul' }).getByText('can edit').waitFor()
  assert.equal(await bob.page.getByLabel('Leave plans').count(), 0)
})

test('a bucket is opened to it', async () => {
  await ana.page.goto(`${node.web}/buckets`)
  await ana.page.click('button:text-is("New bucket")')
  await ana.page.fill('dialog input:not([type=checkbox])', 'jars')
  await ana.clicks('Create')
  await ana.page.waitForSelector('dialog', { state: 'detached' })
  assert.equal(await mayUpload(), false)
  await ana.page.goto(`${node.web}/buckets/jars?settings`)
  const card = ana.card('Public and team access')
  await card.getByRole('button', { name: 'Add a team' }).click()
  await card.getByLabel('Team name').fill('R&D / Seoul')
  await card.getByLabel('May also upload and delete').check()
  await card.getByRole('button', { name: 'Save', exact: true }).click()
  await card.getByText('It is open to these teams: R&D / Seoul.').waitFor()
  await ana.checkAccessibility('the teams of a bucket')
  assert.equal(await mayUpload(), true)
})

test('who is removed loses both', async () => {
  await root.clicks('Remove bob')
  await root.page.getByText('0 members', { exact: true }).waitFor()
  await bob.page.reload()
  await bob.page.getByText('Nothing is shared with you.').waitFor()
  assert.equal(await mayUpload(), false)
})

test('the pages complained of nothing', () => [ana, root, bob].forEach((one) => one.isContent()))
