// Tests that a space is a drive like one's own: files move in and out, come back from its trash, and show who did what.
import assert from 'node:assert/strict'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { folder } from './disk.mjs'
import { rootPassword } from './node.mjs'
import { stage } from './stage.mjs'

const colleague = { name: 'bob', password: 'another kiln at noon' }
let node, root, ana, bob, space, trips
stage(async (set) => {
  ;({ node, ana } = set)
  node.takeIn(colleague)
  ;[root, bob] = [await set.browser.person(), await set.browser.person()]
  await root.signIn(node, { name: 'root', password: rootPassword })
  await bob.signIn(node, colleague)
  await root.asks(node, 'POST', '/admin/v1/spaces', { name: 'Sales Team' })
  for (const [name, role] of [['ana', 'manager'], ['bob', 'editor']]) await root.asks(node, 'POST', '/admin/v1/spaces/Sales%20Team/members', { name, role, team: false })
  await put(bob, '', '/Trips/route.txt')
  await post(bob, '', '/members/set', { path: '/Trips', user: 'ana', role: 'editor' })
  const { folders } = await post(ana, '', '/shared/list', {})
  space = folders.find((folder) => folder.space).root
  trips = folders.find((folder) => !folder.space).root
})

/** `drive` is the root of a space or a shared folder, or empty for the person's own. */
const post = (person, drive, route, data) => person.asks(node, 'POST', drive ? `${route}?root=${drive}` : route, data)
const put = (person, drive, path, text = path) => person.asks(node, 'POST', `/files/upload?${new URLSearchParams({ path, mode: 'overwrite', ...(drive && { root: drive }) })}`, Buffer.from(text))
const namesIn = async (drive, path = '') => (await post(ana, drive, '/files/list', { path })).entries.map(({ name }) => name)
const opens = (person, drive, path = '') => person.page.goto(`${node.web}/drive${drive && `/:${drive}`}${path}`)
const inSideBar = (name) => ana.page.getByRole('navigation', { name: 'Main' }).getByRole('link', { name })

async function chooses(person, name, action) {
  await person.row(name).getByLabel('Show the menu').click()
  await person.page.getByRole('menuitem', { name: action, exact: true }).click()
}

/** In steps, because some targets appear only during a drag. */
async function drags(name, target) {
  await ana.row(name).hover()
  await ana.page.mouse.down()
  await ana.page.mouse.move(400, 400, { steps: 2 })
  for (let moves = 0; moves < 2; moves++) await target.hover()
  await ana.page.mouse.up()
}

test('the picker moves a file into a new folder of a space, with its versions, and the move is undone', async () => {
  const { page } = ana
  for (const text of ['draft', 'final']) await put(ana, '', '/offer.txt', text)
  await opens(ana, '')
  await chooses(ana, 'offer.txt', 'Move to …')
  assert.ok(await page.getByRole('button', { name: 'Move here' }).isDisabled())
  await page.getByLabel('Location').selectOption('Sales Team')
  await ana.clicks('New folder')
  await page.getByLabel('Folder name').fill('Offers')
  await ana.clicks('Save')
  await page.getByText('Sales Team/Offers').waitFor()
  await page.getByText('Existing links and shares end.').waitFor()
  await ana.checkAccessibility('the picker')
  await ana.clicks('Move here')
  await page.getByText('Moved.').waitFor()
  assert.equal((await post(bob, space, '/files/list_revisions', { path: '/Offers/offer.txt' })).entries.length, 2)
  assert.deepEqual(await namesIn(''), [])
  await ana.clicks('Undo')
  await ana.sees('offer.txt')
  assert.deepEqual(await namesIn(space, '/Offers'), [])
})

test('a drag onto a space or a shared folder in the side bar asks, and then moves', async () => {
  await put(ana, '', '/map.txt')
  await opens(ana, '')
  await inSideBar('Sales Team').waitFor()
  await drags('offer.txt', inSideBar('Sales Team'))
  await ana.page.getByText('The members of “Sales Team” get access.').waitFor()
  await ana.clicks('Cancel')
  assert.deepEqual(await namesIn(space), ['Offers'])
  for (const [name, place, drive] of [['offer.txt', 'Sales Team', space], ['map.txt', 'Trips', trips]]) {
    await drags(name, inSideBar(place))
    const moved = ana.page.waitForResponse('**/files/move')
    await ana.clicks('Move')
    await moved
    assert.ok((await namesIn(drive)).includes(name))
  }
})

test('what is copied or cut in a space is pasted at home', async () => {
  await put(bob, space, '/prices.txt')
  for (const [name, key] of [['prices.txt', 'Control+c'], ['offer.txt', 'Control+x']]) {
    await inSideBar('Sales Team').click()
    await ana.page.getByRole('region', { name: 'Space Sales Team' }).waitFor()
    await ana.select(name)
    await ana.presses(key)
    await inSideBar('Files').click()
    await ana.presses('Control+v')
    if (key === 'Control+x') {
      await ana.page.getByText('The members of “Sales Team” lose access.').waitFor()
      await ana.clicks('Move')
    }
    await ana.sees(name)
  }
  assert.deepEqual((await namesIn(space)).sort(), ['Offers', 'prices.txt'])
})

test('a viewer copies out of a folder, and is not offered it as a destination', async () => {
  await post(bob, '', '/members/set', { path: '/Trips', user: 'ana', role: 'viewer' })
  await opens(ana, trips)
  await inSideBar('Sales Team').waitFor()
  await chooses(ana, 'route.txt', 'Copy to …')
  assert.deepEqual(await ana.page.locator('dialog option').allTextContents(), ['Home', 'Sales Team'])
  await ana.clicks('Copy here')
  await ana.page.getByText('Copied.').waitFor()
  assert.ok((await namesIn('')).includes('route.txt'))
})

test('a viewer is told why keys and drops change nothing, and the server is not asked', async () => {
  const { page } = ana
  await opens(ana, trips)
  await page.getByText('View only').waitFor()
  await inSideBar('Shared with me').and(page.locator('[aria-current]')).waitFor()
  const writes = []
  const note = (request) => /^[/]files[/](upload|delete|move|copy)$/.test(new URL(request.url()).pathname) && writes.push(request.url())
  page.on('request', note)
  writeFileSync(join(folder, 'stray.txt'), 'stray')
  await ana.select('route.txt')
  const attempts = [() => ana.presses('Delete'), () => ana.presses('F2'), () => ana.presses('Control+c', 'Control+v'), () => ana.drop([join(folder, 'stray.txt')], ana.row('route.txt'))]
  for (const attempt of attempts) {
    const refusal = page.getByText('You can view and download here, but not make changes.')
    await attempt()
    await refusal.locator('..').getByRole('button', { name: 'Close' }).click()
    await refusal.waitFor({ state: 'detached' })
  }
  page.off('request', note)
  assert.deepEqual(writes, [])
})

test('the trash of a space says who deleted, and restores without the folder or to a picked one', async () => {
  for (const name of ['first.txt', 'second.txt']) {
    await put(ana, space, `/Old/${name}`)
    await post(bob, space, '/files/delete', { path: `/Old/${name}` })
  }
  await post(ana, space, '/files/delete', { path: '/Old' })
  await inSideBar('Trash').click()
  await ana.page.locator('main').getByRole('link', { name: 'Sales Team' }).click()
  await ana.row('first.txt').getByText('· bob').waitFor()
  await ana.checkAccessibility('the trash of a space')
  await chooses(ana, 'first.txt', 'Restore')
  await ana.page.getByText('Restored to Sales Team/Old/first.txt.').waitFor()
  await chooses(ana, 'second.txt', 'Restore to …')
  await ana.clicks('Offers')
  await ana.clicks('Restore here')
  await ana.page.getByText('Restored to Sales Team/Offers/second.txt.').waitFor()
})

test('files of a space show their author and their links, take stars, and are recent', async () => {
  await post(ana, space, '/links/create', { path: '/prices.txt', role: 'view' })
  await opens(ana, space)
  await ana.row('prices.txt').getByText('· bob').waitFor()
  await ana.row('prices.txt').getByLabel('Public link').waitFor()
  await chooses(ana, 'prices.txt', 'Star')
  await ana.row('prices.txt').getByLabel('starred').waitFor()
  for (const address of ['starred', 'recent']) {
    await ana.page.goto(`${node.web}/${address}`)
    await ana.row('prices.txt').filter({ hasText: 'Sales Team' }).getByLabel('starred').waitFor()
  }
  await inSideBar('Shared links').click()
  await ana.page.getByText('Sales Team/prices.txt').waitFor()
})

test('Starred, Recent and Photos follow what others do in a space', async () => {
  const { page } = ana
  /** Returns when the page has begun to follow the space. */
  const follows = (name) => Promise.all([page.waitForResponse(`**/files/list/latest_cursor?root=${space}`), inSideBar(name).click()])
  await follows('Starred')
  await ana.row('prices.txt').getByText('· bob').waitFor()
  await put(ana, space, '/prices.txt', 'higher')
  await ana.row('prices.txt').getByText('· ana').waitFor()

  await follows('Recent')
  await put(bob, space, '/news.txt')
  await ana.sees('news.txt')
  await put(bob, space, '/prices.txt')

  await follows('Photos')
  await page.getByText('Pictures and videos from all your folders').waitFor()
  await put(bob, space, '/Fair/stand.png', await page.screenshot())
  await page.waitForFunction(() => document.querySelector('[aria-label="stand.png"] img')?.naturalWidth === 480)
  await page.getByLabel('stand.png').click()
  await page.waitForFunction(() => document.querySelector('dialog img')?.naturalWidth === 1280)
  await ana.clicks('Close')
})

test('an editor uploads a folder to a space, finds a file of it, and restores a version', async () => {
  const { page } = bob
  mkdirSync(join(folder, 'Leads/North'), { recursive: true })
  writeFileSync(join(folder, 'Leads/North/harbour.txt'), 'first')
  await opens(bob, space)
  await page.getByRole('button', { name: 'Upload folder' }).waitFor()
  await page.setInputFiles('input[data-role=folder]', join(folder, 'Leads'))
  await bob.hasUploaded('harbour.txt')
  await put(ana, space, '/Leads/North/harbour.txt', 'second')
  await page.getByRole('searchbox').fill('harbour')
  await page.keyboard.press('Enter')
  await bob.row('harbour.txt').filter({ hasText: 'Sales Team/Leads/North' }).waitFor()
  await chooses(bob, 'harbour.txt', 'Versions')
  await page.locator('dialog').getByRole('button', { name: 'Restore' }).click()
  await page.getByText('Restored as the current version.').waitFor()
  assert.equal(await (await page.request.get(`${node.web}/files/download?root=${space}&path=/Leads/North/harbour.txt`)).text(), 'first')
})

test('a space says that it is nearly full, and what to do about a file that does not fit', async () => {
  const { page } = ana
  const limit = (quota_bytes) => root.asks(node, 'PATCH', '/admin/v1/spaces/Sales%20Team', { quota_bytes })
  const { quota, bucket } = await ana.asks(node, 'GET', `/account?root=${space}`)
  await limit(quota.used + 100)
  await opens(ana, space)
  await page.getByText('This space is nearly full. Empty its trash').waitFor()
  await ana.checkAccessibility('a space that is nearly full')
  await page.setInputFiles('input[data-role=files]', { name: 'film.mp4', mimeType: 'video/mp4', buffer: Buffer.alloc(1000) })
  await page.getByText('failed: There is not enough storage at the destination.').waitFor()
  await limit(null)
  await inSideBar('Buckets').click()
  await page.locator('li', { hasText: bucket }).getByText('Space Sales Team').waitFor()
})

test('a folder whose share has ended says so, and leads home', async () => {
  await post(bob, '', '/members/remove', { path: '/Trips', user: 'ana' })
  await opens(ana, trips)
  await ana.page.getByText('This folder no longer exists, or you have no access to it.').waitFor()
  await ana.checkAccessibility('a share that has ended')
  await ana.page.getByRole('link', { name: 'Go to “Home”' }).click()
  await ana.sees('offer.txt')
})

test('a file with comments has a mark, and a mention leads to it', async () => {
  await opens(bob, space)
  await chooses(bob, 'prices.txt', 'Comments')
  await bob.page.getByLabel('New comment').fill('@ana님 too cheap?')
  await bob.clicks('Post')
  await bob.page.waitForSelector('dialog li .text')
  await bob.clicks('Close')
  await bob.row('prices.txt').getByLabel('1 comment').waitFor()

  await opens(ana, space)
  await ana.row('prices.txt').getByLabel('1 comment').waitFor()
  await inSideBar('Mentions 1 new').click()
  await ana.page.getByText('@ana님 too cheap?').waitFor()
  assert.equal(await inSideBar('Mentions 1 new').count(), 0)
  await ana.checkAccessibility('mentions')
  await ana.page.getByRole('link', { name: 'prices.txt' }).click()
  await ana.page.locator('dialog').getByText('@ana님 too cheap?').waitFor()
  await ana.page.waitForSelector('dialog pre:text-is("/prices.txt")')
})

test('a file is shared by mail address', async () => {
  await root.asks(node, 'POST', '/admin/v1/users/bob/mail', { address: 'robert@bücher.example' })
  await opens(ana, '')
  await chooses(ana, 'offer.txt', 'Share')
  await ana.page.getByLabel('User name or mail address').fill('robert@bücher.example')
  await ana.clicks('Add')
  await ana.page.getByLabel('Permission of bob').waitFor()
})

test('a manager and an admin rename the space', async () => {
  await opens(ana, space)
  await ana.clicks('Rename space')
  await ana.page.getByLabel('New name').fill('영업팀')
  await ana.clicks('Save')
  await inSideBar('영업팀').waitFor()
  await root.page.goto(`${node.web}/server/teams`)
  await root.clicks('Edit space 영업팀')
  await root.page.getByLabel('Name of the space').fill('Sales & Service')
  await root.clicks('Save')
  await root.page.getByRole('heading', { name: 'Space Sales & Service' }).waitFor()
})

test('the last manager leaves only after naming another', async () => {
  await ana.page.goto(`${node.web}/with-me`)
  await ana.clicks('Leave Sales & Service')
  await ana.clicks('Leave')
  await ana.page.locator('dialog [role=alert]', { hasText: 'manager' }).waitFor()
  await opens(ana, space)
  await ana.clicks('Members')
  await ana.page.getByLabel('Permission of bob').selectOption('manager')
  await ana.page.getByText('Saved.').waitFor()

  await opens(bob, space)
  await bob.clicks('Members')
  await bob.page.getByLabel('Permission of bob').selectOption('editor')
  await bob.page.waitForSelector('dialog', { state: 'detached' })
  assert.equal(await bob.page.getByRole('button', { name: 'Members' }).count(), 0)
  await post(ana, space, '/members/set', { path: '', user: 'bob', role: 'manager' })

  await ana.clicks('Remove ana')
  await ana.clicks('Leave')
  await ana.sees('offer.txt')
  assert.equal(await inSideBar('Sales & Service').count(), 0)
})

test('the pages complained of nothing', () => [root, ana, bob].forEach((one) => one.isContent()))
