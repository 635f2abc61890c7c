// Tests invitations and a person's mail settings. What is mailed is tested in tests/clients/test_mail.py.
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:net'
import { test } from 'node:test'
import { Node, rootPassword, user } from './node.mjs'
import { stage } from './stage.mjs'

let node, browser
stage((set) => ({ node, browser } = set))

async function admin(at) {
  const root = await browser.person()
  await root.page.goto(`${at.web}/server`)
  await root.enter({ name: 'root', password: rootPassword }, 'text=New user')
  return root
}

test('without a mail server, the admin passes on a link that sets the first password', async () => {
  const root = await admin(node)
  await root.clicks('Invite')
  await root.page.getByLabel('Mail address').fill('bob@example.com')
  await root.checkAccessibility('the invitation')
  await root.clicks('Create invitation')
  const link = await root.page.locator('dialog code').textContent()
  assert.equal(await root.card('Mail').count(), 0)

  const bob = await browser.person({ viewport: { width: 360, height: 700 } })
  await bob.page.goto(link)
  await bob.page.getByLabel('New password').fill('another kiln at noon')
  await bob.checkAccessibility('the link')
  await bob.page.keyboard.press('Enter')
  await bob.page.getByText('The password is set').waitFor()
  await bob.page.getByRole('link', { name: 'Go to the sign-in' }).click()
  await bob.enter({ name: 'bob@example.com', password: 'another kiln at noon' })
  await bob.page.goto(link)
  await bob.page.getByText('the link has expired').waitFor()
  root.isContent()
  bob.isContent()
})

test('with one, people choose their mail, and the admin sees why it waits', async (t) => {
  const busy = createServer((socket) => socket.on('error', () => {}).end('421 too busy\r\n')).listen(0, '127.0.0.1')
  t.after(() => busy.close())
  await once(busy, 'listening')
  const mailing = await Node.start({ settings: [`mail.server=127.0.0.1:${busy.address().port}`, 'mail.from=a@example.com', 'mail.web_origin=https://example.com'] })
  t.after(() => mailing.end())

  const ana = await browser.person()
  await ana.page.goto(mailing.web)
  await ana.page.getByRole('link', { name: 'Forgot your password?' }).click()
  await ana.page.getByRole('button', { name: 'Mail me a link' }).waitFor()
  await ana.page.getByLabel('User name').fill(user.name)
  await ana.clicks('Mail me a link')
  await ana.page.getByText('a link is on its way').waitFor()

  await ana.page.goto(`${mailing.web}/settings/mail`)
  await ana.enter(user, 'text=You have no mail address')
  const card = ana.card('Mail')
  await card.getByLabel('Mail address').fill('ana@bücher.example')
  await card.getByLabel('Your password').fill(user.password)
  await ana.clicks('Set address')
  await card.getByText('Open the link that was mailed to ana@bücher.example').waitFor()
  await card.getByLabel('Somebody mentions me').uncheck()
  await ana.clicks('Save choices')
  await ana.page.getByText('Your choices were saved').waitFor()
  await ana.checkAccessibility('the settings')
  assert.deepEqual((await (await ana.page.request.get(`${mailing.web}/account/mail`)).json()).muted, ['mentions'])

  const root = await admin(mailing)
  await root.card('Mail').getByText('waiting: 1').waitFor()
  await root.page.getByLabel('Address for a test').fill('ops@example.com')
  await root.clicks('Send a test')
  await root.page.getByText(/The mail was not sent.*too busy/).waitFor()
  ana.isContent()
  root.isContent()
})
