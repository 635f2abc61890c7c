// Tests share links and shared folders, from their creation to their end.
import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { scanned } from './camera.mjs'
import { folder } from './disk.mjs'
import { stage } from './stage.mjs'

let node, browser, ana
stage((set) => ({ node, browser, ana } = set))

async function givesArchive(person, button) {
  const [download] = await Promise.all([person.page.waitForEvent('download'), person.page.click(button)])
  assert.deepEqual([download.suggestedFilename(), await download.failure()], ['for visitors.zip', null])
}

test('a folder with a password, seen and changed by a visitor, until it is taken back', async () => {
  await ana.page.click('text=New folder')
  await ana.page.keyboard.type('for visitors')
  await ana.page.keyboard.press('Enter')
  await ana.sees('for visitors')
  await ana.page.goto(`${node.web}/drive/for%20visitors`)
  await ana.page.setInputFiles('input[data-role=files]', { name: 'welcome.txt', mimeType: 'text/plain', buffer: Buffer.from('hello') })
  await ana.sees('welcome.txt')
  await ana.page.goto(`${node.web}/drive`)
  await ana.select('for visitors')
  await givesArchive(ana, '[role=toolbar] >> text=Download')
  await ana.page.click('[role=toolbar] >> text=Share')
  await ana.page.check('dialog input[value=edit]')
  await ana.page.fill('dialog input[type=password]', 'clay')
  await ana.page.click('dialog >> text=Create link')
  const address = await ana.page.inputValue('dialog li input')
  await ana.page.click('dialog >> text=QR code')
  assert.equal(await scanned(ana.page), address)
  await ana.checkAccessibility('the dialog')

  const visitor = await browser.person({ viewport: { width: 390, height: 800 } })
  await visitor.page.goto(address)
  await visitor.page.fill('input[type=password]', 'porcelain')
  await visitor.page.click('button >> text=Open')
  await visitor.page.waitForSelector('text=The password is incorrect')
  await visitor.checkAccessibility('a locked link')
  await visitor.page.fill('input[type=password]', 'clay')
  await visitor.page.click('button >> text=Open')
  await visitor.sees('welcome.txt')
  await visitor.checkAccessibility('a link')
  await givesArchive(visitor, 'text=Download folder')
  await visitor.page.getByText('welcome.txt', { exact: true }).first().click()
  assert.equal(await visitor.page.textContent('pre'), 'hello')
  await visitor.page.keyboard.press('Escape')
  await visitor.page.setInputFiles('input[type=file]', { name: 'thanks.txt', mimeType: 'text/plain', buffer: Buffer.from('thank you') })
  await visitor.sees('thanks.txt')
  writeFileSync(join(folder, 'dropped.txt'), 'dropped')
  await visitor.drop([join(folder, 'dropped.txt')], visitor.page.locator('header').first())
  await visitor.sees('dropped.txt')
  const large = Buffer.alloc(20 * 1024 * 1024, 'in pieces, over the link. ')
  const pieces = []
  visitor.page.on('response', (response) => response.request().method() === 'PUT' && pieces.push(response.status()))
  await visitor.page.setInputFiles('input[type=file]', { name: 'large.bin', mimeType: 'application/octet-stream', buffer: large })
  await visitor.page.locator('li[data-state=done]', { hasText: 'large.bin' }).waitFor()
  assert.deepEqual(pieces, [308, 308, 308, 200])
  const stored = await ana.page.request.get(`${node.web}/files/download?path=/for%20visitors/large.bin`)
  assert.ok(large.equals(await stored.body()))
  for (const room of ['drive', 'shared']) {
    await visitor.page.goto(`${node.web}/${room}`)
    await visitor.page.waitForSelector('input[name=username]')
  }

  await ana.page.goto(`${node.web}/shared`)
  await ana.page.click('text=Revoke')
  await ana.page.waitForSelector('text=You have no shared links')
  await visitor.page.goto(address)
  await visitor.page.waitForSelector('text=This link does not work')
  await ana.page.goto(`${node.web}/drive/for%20visitors`)
  await ana.sees('thanks.txt')
  ana.isContent()
  visitor.isContent()
})

test('a folder that two people have, until one leaves', async () => {
  const bob = { name: 'bob', password: 'another kiln at noon' }
  node.takeIn(bob)
  await ana.page.goto(`${node.web}/drive`)
  await ana.page.click('text=New folder')
  await ana.page.keyboard.type('for bob')
  await ana.page.keyboard.press('Enter')
  await ana.sees('for bob')
  await ana.select('for bob')
  await ana.page.click('[role=toolbar] >> text=Share')
  await ana.page.getByLabel('User name').fill('bob')
  await ana.page.getByLabel('Permission', { exact: true }).selectOption('editor')
  await ana.page.click('dialog >> button:text-is("Add")')
  await ana.page.getByLabel('Remove bob').waitFor()
  await ana.checkAccessibility('people of a folder')
  await ana.page.keyboard.press('Escape')

  const person = await browser.person()
  await person.signIn(node, bob)
  await person.page.click('nav >> text=Shared with me')
  await person.page.getByLabel('Leave for bob').waitFor()
  await person.checkAccessibility('shared with me')
  await person.page.getByLabel('Open for bob').click()
  await person.page.setInputFiles('input[data-role=files]', { name: 'plan.txt', mimeType: 'text/plain', buffer: Buffer.from('plan') })
  await person.sees('plan.txt')
  const large = Buffer.alloc(9 * 1024 * 1024, 'in pieces, into the folder. ')
  await person.page.setInputFiles('input[data-role=files]', { name: 'large.bin', mimeType: 'application/octet-stream', buffer: large })
  await person.sees('large.bin')
  await person.checkAccessibility('a shared folder')
  await ana.page.goto(`${node.web}/drive/for%20bob`)
  await ana.sees('large.bin')

  // Both see each other's changes, and undo brings a deleted file back.
  await ana.select('plan.txt')
  await ana.presses('F2')
  await ana.page.fill('dialog input', 'plans.txt')
  await ana.page.keyboard.press('Enter')
  await person.sees('plans.txt')
  await person.select('plans.txt')
  await person.presses('Delete')
  await person.page.click('text=Undo')
  await person.sees('plans.txt')
  await person.page.getByText('plans.txt', { exact: true }).first().click()
  assert.equal(await person.page.textContent('pre'), 'plan')
  await person.page.keyboard.press('Escape')

  await person.page.click('nav >> text=Shared with me')
  await person.page.getByLabel('Leave for bob').click()
  await person.page.waitForSelector('text=Nothing is shared with you')
  ana.isContent()
  person.isContent()
})

test('a link shows its picture, unless that would use up its downloads', async () => {
  const { page } = ana
  await page.goto(`${node.web}/drive`)
  await page.setInputFiles('input[data-role=files]', { name: 'jar.png', mimeType: 'image/png', buffer: await page.screenshot() })
  await ana.select('jar.png')
  await page.click('[role=toolbar] >> text=Share')
  await ana.clicks('Create link')
  const visitor = await browser.person()
  await visitor.page.goto(await page.inputValue('dialog li input'))
  await visitor.page.waitForFunction(() => document.querySelector('main img')?.naturalWidth > 0)

  await ana.clicks('Edit')
  await page.locator('dialog li').getByLabel('Maximum number of downloads').fill('2')
  await ana.clicks('Save')
  await page.waitForSelector('dialog >> text=0 of 2 downloads')
  await visitor.page.reload({ waitUntil: 'networkidle' })
  const [download] = await Promise.all([visitor.page.waitForEvent('download'), visitor.page.click('a:has-text("Download")')])
  assert.deepEqual([await download.failure(), await visitor.page.locator('main img').count()], [null, 0])
  visitor.isContent()
})
