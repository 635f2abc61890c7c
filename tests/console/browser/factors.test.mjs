// Tests second factors: passkeys in Chromium's virtual authenticator, and codes from `oathtool`.
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { test } from 'node:test'
import { scanned } from './camera.mjs'
import { rootPassword, user } from './node.mjs'
import { stage } from './stage.mjs'

let node, browser, ana
stage((set) => ({ node, browser, ana } = set))

test('a passkey opens the page and lets an app in, each time anew', async () => {
  const { page, context } = ana
  const devtools = await context.newCDPSession(page)
  await devtools.send('WebAuthn.enable')
  await devtools.send('WebAuthn.addVirtualAuthenticator', { options: { protocol: 'ctap2', transport: 'internal', hasResidentKey: true, hasUserVerification: true, isUserVerified: true } })
  // Browsers make no passkeys for an IP address.
  const web = node.web.replace('127.0.0.1', 'localhost')
  await ana.signIn({ web }, user)
  await ana.opensSetting('Second factor')
  await ana.clicks('Add a second factor')
  await page.fill('dialog input[type=password]', user.password)
  await ana.clicks('Continue')
  await page.getByLabel('Name of the passkey').fill('laptop')
  await ana.checkAccessibility('a new factor')
  await ana.clicks('Add passkey')
  await ana.clicks('I have saved them')
  await page.waitForSelector('text=10 left')

  await ana.signOut()
  await ana.enter(user, 'text=Use a passkey')
  await ana.checkAccessibility('the second step')
  const sent = page.waitForRequest((request) => request.postData()?.includes('clientDataJSON'))
  await ana.clicks('Use a passkey')
  await page.waitForSelector('[role=grid]')
  const again = await page.request.post(`${node.web}/console/session`, { data: (await sent).postDataJSON() })
  assert.equal((await again.json()).error.code, 'wrong_second_factor')

  const { login, poll } = await (await page.request.post(`${node.web}/index.php/login/v2`)).json()
  await page.goto(login.replace(node.web, web))
  await page.fill('input[name=username]', user.name)
  await page.fill('input[name=password]', user.password)
  await ana.clicks('Sign in and allow')
  await page.waitForSelector('text=Use a passkey')
  const polled = () => page.request.post(poll.endpoint, { form: { token: poll.token } })
  assert.equal((await polled()).status(), 404)
  await ana.clicks('Use a passkey')
  await page.waitForSelector('text=go back to the app')
  assert.equal((await (await polled()).json()).loginName, user.name)
  ana.isContent()
})

test('an admin demands a factor of everybody, sets up an app, and resets the factor of another user', async () => {
  const root = await browser.person()
  const { page } = root
  await root.signIn(node, { name: 'root', password: rootPassword })
  await page.goto(`${node.web}/server`)
  await root.card('Second factor').getByRole('button', { name: 'Require it' }).click()
  await page.click('dialog >> button:text-is("Require it")')
  await root.enter({ name: 'root', password: rootPassword }, 'svg[aria-label^="QR code"]')
  await root.checkAccessibility('setting up a factor')
  const secret = new URL(await scanned(page)).searchParams.get('secret')
  await page.getByLabel('New password').fill('no longer the secret of a key')
  await page.getByLabel('Code from the app').fill(execFileSync('oathtool', ['--totp', '--base32', secret], { encoding: 'utf8' }).trim())
  await root.clicks('Add app')
  await root.clicks('I have saved them')

  await page.click('[aria-label="Edit ana"]')
  await page.click('dialog >> button:text-is("Reset")')
  await page.click('dialog dialog >> button:text-is("Reset")')
  await page.waitForSelector('text=This user has no second factor. Everybody must have a second factor.')
  assert.equal(await page.locator('dialog >> button:text-is("Require it")').count(), 0)
  root.isContent()
  await root.context.close()
})
