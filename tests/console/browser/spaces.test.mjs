// Tests team spaces as a small company starts: two spaces, three people, a second factor, and one who leaves.
import assert from 'node:assert/strict'
import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { rootPassword, user } from './node.mjs'
import { stage } from './stage.mjs'

const pictures = join(process.env.ONGGI_BROWSER_MODULES, 'looks')
mkdirSync(pictures, { recursive: true })

const staff = { bob: { name: 'bob', password: 'another kiln at noon' }, cem: { name: 'cem', password: 'a third kiln at dusk' } }
let node, root, ana, bob, cem, davPassword
stage(async (set) => {
  ;({ node, ana } = set)
  Object.values(staff).forEach((person) => node.takeIn(person))
  ;[root, bob, cem] = [await set.browser.person(), await set.browser.person(), await set.browser.person()]
  await root.signIn(node, { name: 'root', password: rootPassword })
  await bob.signIn(node, staff.bob)
  await cem.signIn(node, staff.cem)
})

async function look(person, name) {
  await person.checkAccessibility(name)
  await person.page.screenshot({ path: join(pictures, `${name}.png`) })
}

async function adds(person, name, role) {
  await person.page.getByLabel('User name').fill(name)
  await person.page.getByLabel('Permission', { exact: true }).selectOption(role)
  await person.clicks('Add')
  await person.page.getByLabel(`Permission of ${name}`).waitFor()
}

async function enters(person, space) {
  await person.page.goto(`${node.web}/drive`)
  await person.page.getByRole('link', { name: space, exact: true }).click()
  await person.page.getByRole('region', { name: `Space ${space}` }).getByText('used').waitFor()
}

function webdav(method, name, data) {
  const headers = { Authorization: `Basic ${btoa(`bob:${davPassword}`)}` }
  return cem.page.request.fetch(`${node.web}/remote.php/dav/files/bob/Shared%20with%20me/sales/${name}`, { method, data, headers })
}

test('an admin makes two spaces', async () => {
  await root.page.goto(`${node.web}/server/teams`)
  for (const space of ['board', 'sales']) {
    await root.page.getByLabel('Name of a new space').fill(space)
    await root.clicks('Create space')
    await adds(root, 'ana', 'manager')
    await look(root, `the space ${space} for an admin`)
    await root.page.keyboard.press('Escape')
    await root.page.waitForSelector('dialog', { state: 'detached' })
  }
})

test('a manager adds an editor and a viewer', async () => {
  await enters(ana, 'sales')
  await ana.clicks('Members')
  await adds(ana, 'bob', 'editor')
  await adds(ana, 'cem', 'viewer')
  await look(ana, 'the members of a space')
})

test('they work in the browser and in WebDAV', async () => {
  await enters(bob, 'sales')
  await bob.page.setInputFiles('input[data-role=files]', { name: 'offer.txt', mimeType: 'text/plain', buffer: Buffer.from('ten jars') })
  await bob.hasUploaded('offer.txt')
  davPassword = (await bob.asks(node, 'POST', '/account/app_passwords', { name: 'laptop' })).password
  assert.equal((await webdav('PUT', 'prices.txt', 'one jar')).status(), 201)
  assert.equal((await webdav('DELETE', 'offer.txt')).status(), 204)
  await bob.clicks('Trash')
  await bob.page.getByRole('heading', { name: 'Trash of sales' }).waitFor()
  await bob.sees('offer.txt')
  assert.equal(await bob.page.getByRole('button', { name: 'Empty' }).count(), 0)
  await look(bob, 'the trash of a space')

  await enters(cem, 'sales')
  await cem.sees('prices.txt')
  assert.equal(await cem.page.getByRole('button', { name: /^(Members|Trash|Upload files)$/ }).count(), 0)
  assert.equal(await cem.page.getByRole('link', { name: 'board' }).count(), 0)
  await cem.page.setViewportSize({ width: 390, height: 780 })
  await look(cem, 'a space on a phone')
})

test('a copy in a space shows how far it is', async () => {
  const { page } = bob
  const copies = [{ id: 'id:1', to: '/photos', entries: 100_000, entries_done: 25_000 }]
  const inSpace = (operation) => (url) => url.pathname === `/files/${operation}` && url.searchParams.has('root')
  const { promise: held, resolve: release } = Promise.withResolvers()
  await page.route(inSpace('list_copies'), (route) => route.fulfill({ json: { copies } }))
  await page.route(inSpace('copy'), (route) => held.then(() => route.continue()))
  await enters(bob, 'sales')
  await bob.row('prices.txt').click({ button: 'right' })
  await page.getByRole('menuitem', { name: 'Copy to …' }).click()
  await bob.clicks('Copy here')
  await page.waitForSelector('[data-job=copy] [role=progressbar][aria-valuenow="25"]')
  release()
  await page.waitForSelector('[data-job=copy]', { state: 'detached' })
})

test('one leaves and has no way in, and the team keeps every file', async () => {
  await root.asks(node, 'DELETE', '/admin/v1/users/bob?with_files=true')
  assert.equal((await webdav('GET', 'prices.txt')).status(), 401)
  await bob.findsSessionEnded()

  await enters(ana, 'sales')
  await ana.clicks('Trash')
  await ana.select('offer.txt')
  await ana.clicks('Restore')
  await ana.page.getByText('/offer.txt').waitFor()
  await enters(ana, 'sales')
  await ana.sees('offer.txt')
  await ana.sees('prices.txt')
  await look(ana, 'a space')
})

test('the admin demands a second factor', async () => {
  await root.page.goto(`${node.web}/server`)
  await root.card('Second factor').getByRole('button', { name: 'Require it' }).click()
  await root.page.click('dialog >> button:text-is("Require it")')
  await root.page.waitForSelector('input[name=username]')
  await ana.findsSessionEnded()
  await ana.enter(user, 'svg[aria-label^="QR code"]')
})

test('the pages complained of nothing', () => [root, ana, bob, cem].forEach((one) => one.isContent()))
