// Tests everyday operations on files.
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { user } from './node.mjs'
import { program } from './program.mjs'
import { stage } from './stage.mjs'

let node, browser, ana
stage((set) => ({ node, browser, ana } = set))

const file = (name, text) => ({ name, mimeType: 'text/plain', buffer: Buffer.from(text) })
const give = (...files) => ana.page.setInputFiles('input[data-role=files]', files)

test('a new version, and the old one again', async () => {
  await give(file('note.txt', 'first'))
  await ana.sees('note.txt')
  await give(file('note.txt', 'second'))
  await ana.page.click('dialog >> text=New version')
  await ana.page.waitForSelector('dialog', { state: 'detached' })
  await ana.hasUploaded('note.txt', 2)
  await ana.select('note.txt')
  await ana.page.click('[role=toolbar] >> text=Versions')
  await ana.page.locator('dialog li').nth(1).waitFor()
  await ana.checkAccessibility('versions')
  await ana.page.locator('dialog li').nth(1).getByText('Preview').click()
  assert.equal(await ana.page.textContent('pre'), 'first')
  await ana.page.keyboard.press('Escape')
  await ana.page.locator('pre').waitFor({ state: 'detached' })
  await ana.page.click('dialog >> text=Restore')
  await ana.page.locator('dialog li').nth(2).waitFor()
  await ana.page.locator('dialog li').nth(1).getByLabel('Delete forever').click()
  await ana.page.click('dialog button:text-is("Delete forever")')
  await ana.page.locator('dialog li').nth(2).waitFor({ state: 'detached' })
  await ana.page.keyboard.press('Escape')
  await ana.page.getByText('note.txt', { exact: true }).first().click()
  assert.equal(await ana.page.textContent('pre'), 'first')
  await ana.checkAccessibility('preview')
  await ana.page.keyboard.press('Escape')
})

test('one answer for all names that are taken', async () => {
  const pair = (text) => [file('left.txt', text), file('right.txt', text)]
  await give(...pair('first'))
  await ana.sees('right.txt')
  await give(...pair('second'))
  await ana.page.check('dialog input')
  await ana.page.click('dialog >> text=Keep both')
  for (const name of ['left (1).txt', 'right (1).txt']) await ana.sees(name)
})

test('renamed, thrown away, and taken back, by keys', async () => {
  await give(file('draft.txt', 'of a letter'))
  await ana.sees('draft.txt')
  await ana.page.keyboard.press('Escape')
  await ana.page.reload()
  await ana.sees('draft.txt')
  await ana.select('draft.txt')
  await ana.presses('F2')
  await ana.page.fill('dialog input', 'letter.txt')
  const renamed = ana.page.waitForResponse('**/files/move')
  await ana.page.keyboard.press('Enter')
  await ana.sees('letter.txt')
  // The new name shows before the server has answered, and a reload would cancel the request.
  await renamed
  await ana.page.reload()
  await ana.sees('letter.txt')
  await ana.select('letter.txt')
  await ana.presses('Delete')
  await ana.row('letter.txt').waitFor({ state: 'detached' })
  await ana.page.click('text=Undo')
  await ana.sees('letter.txt')
})

test('cut here and pasted there, by keys', async () => {
  await ana.presses('Escape')
  await ana.page.click('text=New folder')
  await ana.page.keyboard.type('Harbour')
  await ana.page.keyboard.press('Enter')
  await give(file('ship.txt', 'afloat'))
  await ana.sees('ship.txt')
  await ana.presses('Escape')
  await ana.select('ship.txt')
  await ana.presses('Control+x')
  await ana.page.getByText('Harbour', { exact: true }).first().click()
  await ana.page.waitForSelector('text=Nothing here yet')
  await ana.presses('Control+v')
  await ana.sees('ship.txt')
  await ana.presses('Backspace')
  await ana.sees('Harbour')
  await ana.row('ship.txt').waitFor({ state: 'detached' })
})

test('a new name shows at once, and the old one again if it is refused', async () => {
  await give(file('plain.txt', 'plain'))
  await ana.sees('plain.txt')
  const asked = new Promise((resolve) => ana.page.route('**/files/move', (route) => resolve(route)))
  await ana.presses('Escape')
  await ana.select('plain.txt')
  await ana.presses('F2')
  await ana.page.fill('dialog input', 'fancy.txt')
  await ana.page.keyboard.press('Enter')
  await ana.sees('fancy.txt')
  await (await asked).fulfill({ status: 409, json: { error: { code: 'exists', message: 'there is one already' } } })
  await ana.sees('plain.txt')
  await ana.row('fancy.txt').waitFor({ state: 'detached' })
  await ana.page.waitForSelector('text=there is one already')
  await ana.page.unroute('**/files/move')
})

test('what another tab does is seen at once', async () => {
  const other = await ana.context.newPage()
  await other.goto(`${node.web}/drive`)
  await other.click('text=New folder')
  await other.keyboard.type('From another tab')
  await other.keyboard.press('Enter')
  await ana.page.bringToFront()
  await ana.sees('From another tab')
  await other.close()
})

test('what was found is as it is now', async () => {
  await give(file('needle.txt', 'thin'), file('needle case.txt', 'wood'))
  await ana.hasUploaded('needle.txt')
  await ana.sees('needle case.txt')
  await ana.page.goto(`${node.web}/search?q=needle`)
  await ana.select('needle.txt')
  await ana.page.click('[role=toolbar] >> text=Delete')
  await ana.row('needle.txt').waitFor({ state: 'detached' })
  const post = await program(browser, node, 'another')
  assert.equal((await post('/files/move', { from: '/needle case.txt', to: '/case of needles.txt' })).status(), 200)
  await ana.sees('case of needles.txt')
  await ana.row('needle case.txt').waitFor({ state: 'detached' })
  await ana.page.goto(`${node.web}/drive`)
})

test('no stored script runs', async () => {
  const hostile = '<title>still</title><p>read</p><script>document.title = "run"</script><img src=x onerror="document.title = 1">'
  await give({ name: 'page.html', mimeType: 'text/html', buffer: Buffer.from(hostile) })
  await ana.sees('page.html')
  const other = await ana.context.newPage()
  await other.goto(`${node.web}/files/download?path=/page.html&inline=1`)
  await other.waitForSelector('text=read')
  assert.equal(await other.title(), 'still')
  await other.close()
})

test('pictures on tiles', async () => {
  const dot = 'iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAYAAAAfFcSJAAAADUlEQVR42mP8z8BQDwAEhQGAhKmMIQAAAABJRU5ErkJggg=='
  await give({ name: 'dot.png', mimeType: 'image/png', buffer: Buffer.from(dot, 'base64') })
  await ana.sees('dot.png')
  await ana.page.click('[aria-label="Show as tiles"]')
  await ana.page.waitForFunction(() => document.querySelector('[role=row] img')?.naturalWidth === 1)
  const [picture, tick] = await Promise.all(['img', '.tick'].map((part) => ana.row('dot.png').locator(part).boundingBox()))
  assert.ok(tick.y >= picture.y + picture.height, 'the check box covers the picture')
  await ana.presses('Home', 'ArrowRight')
  assert.equal(await ana.page.locator('[role=row][aria-selected=true]').getAttribute('aria-rowindex'), '3')
  await ana.checkAccessibility('tiles')
  await ana.presses('Escape')
  await ana.page.click('[aria-label="Show as a list"]')
})

test('the trash sorts, says how long it keeps things, and acts on several at once', async () => {
  const { page } = ana
  const post = await program(browser, node, 'tidy')
  await give(file('small.txt', 'a'), file('large.txt', 'a'.repeat(2000)), file('gone.txt', 'bb'))
  for (const name of ['large.txt', 'small.txt', 'gone.txt']) {
    await ana.hasUploaded(name)
    await post('/files/delete', { path: `/${name}` })
  }
  await page.goto(`${node.web}/trash`)
  assert.match(await ana.row('large.txt').textContent(), /30 days left\s*2 kB/)
  const first = page.locator('[aria-rowindex="2"] .label')
  assert.match(await first.textContent(), /^gone/)
  for (const name of [/^small/, /^large/]) {
    await ana.clicks('Size')
    assert.match(await first.textContent(), name)
  }
  for (const name of ['small.txt', 'large.txt']) await ana.select(name)
  await ana.clicks('Restore')
  await ana.row('large.txt').waitFor({ state: 'detached' })
  await ana.select('gone.txt')
  await ana.clicks('Delete forever')
  await ana.clicks('Delete forever')
  await ana.row('gone.txt').waitFor({ state: 'detached' })
  assert.equal((await post('/files/metadata', { path: '/small.txt' })).status(), 200)
  await page.goto(`${node.web}/drive`)
})

const phone = { viewport: { width: 390, height: 800 }, hasTouch: true, isMobile: true }

test('a finger that stays chooses, and then taps choose more', async () => {
  const person = await browser.person(phone)
  await person.signIn(node, user)
  await person.row('note.txt').dispatchEvent('pointerdown', { pointerType: 'touch' })
  await person.page.waitForSelector('text=1 selected')
  await person.row('note.txt').dispatchEvent('pointerup', { pointerType: 'touch' })
  await person.row('letter.txt').tap()
  await person.page.waitForSelector('text=2 selected')
  assert.deepEqual(await person.page.locator('[role=toolbar] button').allInnerTexts(), ['Download', 'Star', 'Move to …', 'Copy to …', 'Delete'])
  await person.row('letter.txt').tap()
  await person.page.locator('[role=toolbar]').getByText('More').tap()
  await person.clicks('Versions')
  await person.page.waitForSelector('text=Versions of “note.txt”')
  await person.clicks('Close')
  await person.row('letter.txt').getByLabel('Show the menu').tap()
  await person.page.getByRole('menuitem', { name: 'Rename' }).tap()
  await person.page.waitForSelector('text=Rename “letter.txt”')
  person.isContent()
  await person.context.close()
})

/** Pages, each with an element that shows that its content has been fetched. */
const pages = {
  drive: '[role=row][aria-rowindex="2"]',
  shared: 'text=You have no shared links',
  trash: '[role=row][aria-rowindex="2"]',
  devices: 'main li',
  'settings/password': 'main form',
  mentions: 'text=When somebody writes @',
  connect: 'pre:has-text("ana--drive")',
  'search?q=note': '[role=row][aria-rowindex="2"]',
  docs: 'h1',
}

for (const options of [{}, { colorScheme: 'dark' }, phone]) {
  test(`every page is accessible ${JSON.stringify(options)}`, async () => {
    const person = await browser.person(options)
    await person.signIn(node, user)
    for (const [at, content] of Object.entries(pages)) {
      await person.page.goto(`${node.web}/${at}`)
      await person.page.waitForSelector('h1, [role=grid]')
      await person.page.waitForSelector(content)
      // The used space is fetched, too. Phones hide it.
      if (at !== 'docs') await person.page.waitForSelector('text=/ used$/', { state: 'attached' })
      await person.checkAccessibility(at)
    }
    person.isContent()
    await person.context.close()
  })
}

test('the page complained of nothing', () => ana.isContent())
