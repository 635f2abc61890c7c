// Tests that a folder is offered to another user and accepted, and that a long copy shows its progress.
import { test } from 'node:test'
import { program } from './program.mjs'
import { stage } from './stage.mjs'

const ben = { name: 'ben', password: 'another kiln at noon' }
let node, browser, ana
stage((set) => ({ node, browser, ana } = set))

test('a folder is offered, accepted, and goes to its new owner', async () => {
  node.takeIn(ben)
  const post = await program(browser, node, 'laptop')
  await post('/files/create_folder', { path: '/plans/spring' })
  await ana.row('plans').click({ button: 'right' })
  await ana.page.getByRole('menuitem', { name: 'Give to …' }).click()
  await ana.page.getByLabel('New owner').fill('nobody')
  await ana.clicks('Give')
  await ana.page.waitForSelector('dialog >> text=there is no such user')
  await ana.checkAccessibility('giving a folder')
  await ana.page.getByLabel('New owner').fill('ben')
  await ana.page.keyboard.press('Enter')
  await ana.page.waitForSelector('[data-job=offered] >> text=to ben')

  const other = await browser.person()
  await other.signIn(node, ben)
  await other.page.waitForSelector('text=ana wants to give you “plans”')
  await other.checkAccessibility('an offer')
  await other.clicks('Accept')
  await other.page.waitForSelector('[data-job=done]')
  await other.sees('plans')
  await ana.row('plans').waitFor({ state: 'detached' })
  other.isContent()
})

test('a copy that is under way shows how far it is', async () => {
  const copies = [{ id: 'id:1', to: '/a/photos', entries: 100_000, entries_done: 25_000 }]
  await ana.page.route('**/files/list_copies', (route) => route.fulfill({ json: { copies } }))
  await ana.page.reload()
  await ana.page.waitForSelector('[data-job=copy] [role=progressbar][aria-valuenow="25"]')
  await ana.checkAccessibility('a copy')
  copies.pop()
  await ana.page.waitForSelector('[data-job=copy]', { state: 'detached' })
})

test('the page complained of nothing', () => ana.isContent())
