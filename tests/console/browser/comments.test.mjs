// Tests the comments of a shared file: beside its preview, from its menu, and by the link of a mention on a phone.
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { program } from './program.mjs'
import { stage } from './stage.mjs'

const bob = { name: 'bob', password: 'another kiln at noon' }
let node, browser, ana, post, file
stage((set) => ({ node, browser, ana } = set))

test('the owner mentions a viewer, and a lost answer posts nothing twice', async () => {
  const { page } = ana
  node.takeIn(bob)
  post = await program(browser, node, 'laptop')
  for (const name of ['b.txt', 'a.txt']) file = await (await post(`/files/upload?path=/plans/${name}`, Buffer.from(name))).json()
  await post('/members/set', { path: '/plans', user: 'bob' })
  await page.goto(`${node.web}/drive/plans?preview=/plans/a.txt`)
  await page.waitForSelector('dialog[open]')
  await ana.clicks('Comments')
  const area = page.getByLabel('New comment')
  await area.pressSequentially('この件は＠b')
  await page.getByRole('option', { name: 'bob' }).waitFor()
  await area.clear()
  await area.pressSequentially('<b>Look</b> @b')
  await page.getByRole('option', { name: 'bob' }).waitFor()
  await ana.checkAccessibility('comments with suggestions')
  await area.press('Enter')
  await area.pressSequentially('@nobody')
  // In the text, the arrows do not go to the next file.
  await area.press('ArrowRight')

  await page.route('**/files/comments/add', (route) => route.fetch().then(() => route.abort()), { times: 1 })
  await ana.clicks('Post')
  await page.waitForSelector('dialog [role=alert]')
  await ana.clicks('Post')
  await page.waitForSelector('text=Not notified: nobody.')
  await page.waitForSelector('dialog li .text')
  assert.deepEqual(await page.locator('dialog li .text').allInnerTexts(), ['<b>Look</b> @bob @nobody'])
  assert.equal(await page.textContent('dialog h2'), 'a.txt')
})

test('the viewer follows the link on a phone and answers, and the owner deletes the answer', async () => {
  const person = await browser.person({ viewport: { width: 390, height: 800 }, hasTouch: true, isMobile: true })
  const { page } = person
  const listed = page.waitForResponse('**/shared/list')
  await person.signIn(node, bob)
  const [{ root }] = (await (await listed).json()).folders
  await post('/files/move', { from: '/plans/a.txt', to: '/plans/old/moved.txt' })
  await page.goto(`${node.web}/with-me?comments&preview=/:${root}${file.id}`)
  await page.getByText('<b>Look</b> @bob @nobody').waitFor()
  assert.equal(await page.getByLabel('Delete the comment of ana').count(), 0)
  await page.getByLabel('New comment').fill('Seen')
  await person.clicks('Post')
  await person.clicks('Edit your comment')
  await page.getByLabel('Text of the comment').fill('Seen, thanks')
  await person.clicks('Save')
  await page.locator('li', { hasText: 'edited' }).waitFor()
  await person.checkAccessibility('comments on a phone')

  await ana.page.goto(`${node.web}/drive?comments&preview=${file.id}`)
  await ana.page.getByText('Seen, thanks').waitFor()
  await ana.page.goto(`${node.web}/drive/plans/old`)
  await ana.row('moved.txt').click({ button: 'right' })
  await ana.page.getByRole('menuitem', { name: 'Comments' }).click()
  await ana.page.getByLabel('Delete the comment of bob').click()
  await ana.clicks('Delete')
  await ana.page.getByText('Seen, thanks').waitFor({ state: 'detached' })
  ana.isContent()
  person.isContent()
})
