// Tests the menu of the account and what it leads to: password, language, theme, figures, and keys for SFTP.
import assert from 'node:assert/strict'
import { createHash, generateKeyPairSync } from 'node:crypto'
import { test } from 'node:test'
import { rootPassword, user } from './node.mjs'
import { stage } from './stage.mjs'

let node, browser, ana, root
stage((set) => ({ node, browser, ana } = set), { settings: ['sftp.listen=127.0.0.1:0'] })

test('sizes are in one kind of unit, and follow what the person does', async () => {
  root = await browser.person()
  await root.signIn(node, { name: 'root', password: rootPassword })
  await root.asks(node, 'PATCH', '/admin/v1/users/ana', { quota_bytes: 2 ** 30 })
  // The page asks by itself every 20 seconds, which must not be what brings the figures.
  await ana.page.addInitScript(() => (window.setInterval = () => 0))
  await ana.page.reload()
  await ana.page.getByText('0 B of 1.1 GB used').waitFor()
  await ana.asks(node, 'POST', '/files/upload?path=/jar.bin', Buffer.alloc(999_999))
  await ana.row('jar.bin').getByText('1 MB', { exact: true }).waitFor()
  await ana.page.getByText('1 MB of 1.1 GB used').waitFor()
  await ana.select('jar.bin')
  await ana.presses('Delete')
  await ana.clicks('Account')
  await ana.page.getByText('Files 0 B · versions 0 B · trash 1 MB', { exact: true }).waitFor()
  await ana.checkAccessibility('the menu of the account')
  await ana.asks(node, 'POST', '/account/buckets', { name: 'backups' })
  await ana.asks(node, 'POST', '/account/buckets/backups/upload?key=dump', Buffer.alloc(2_000_000))
  await ana.page.reload()
  await ana.clicks('Account')
  await ana.page.locator('dialog').getByText('3 MB of 1.1 GB used').waitFor()
  await ana.page.getByText('trash 1 MB · buckets and unfinished uploads 2 MB').waitFor()
})

test('the language and the theme are chosen, and stay', async () => {
  const { page } = ana
  await page.getByLabel('Theme').selectOption('Dark')
  await page.getByLabel('Language').selectOption('한국어')
  await page.getByRole('button', { name: '파일 업로드' }).waitFor()
  assert.deepEqual(await page.locator('html').evaluate((html) => [html.lang, html.style.colorScheme]), ['ko', 'dark'])
  await page.getByRole('link', { name: '휴지통' }).click()
  await page.locator('[role=row]', { hasText: 'jar.bin' }).getByText(/오[전후]/).waitFor()
  await ana.clicks('계정')
  await page.getByLabel('언어').selectOption('시스템 설정')
  await page.getByRole('heading', { name: 'Trash' }).waitFor()
})

test('a public key for SFTP is added and removed, and other text is refused', async () => {
  const { page } = ana
  const { x } = generateKeyPairSync('ed25519').publicKey.export({ format: 'jwk' })
  const key = Buffer.concat([Buffer.from('\0\0\0\x0bssh-ed25519\0\0\0\x20'), Buffer.from(x, 'base64url')])
  const fingerprint = `SHA256:${createHash('sha256').update(key).digest('base64').replace('=', '')}`
  await ana.opensSetting('Devices')
  await page.getByText(/sftp -P [1-9]\d* ana@127\.0\.0\.1/).waitFor()
  await page.getByLabel('Public key').fill('not a key')
  await ana.clicks('Add key')
  await page.locator('.toast.bad', { hasText: 'key' }).waitFor()
  await page.getByLabel('Public key').fill(`ssh-ed25519 ${key.toString('base64')} scanner`)
  await ana.clicks('Add key')
  await page.getByText(fingerprint).waitFor()
  await ana.checkAccessibility('keys for SFTP')
  await ana.clicks('Remove scanner')
  await page.getByText(fingerprint).waitFor({ state: 'detached' })
})

test('the password is changed, and the person signs in with it and a mail address', async () => {
  const password = 'a louder kiln at dusk'
  await root.asks(node, 'POST', '/admin/v1/users/ana/mail', { address: 'ana@bücher.example' })
  await ana.opensSetting('Password')
  await ana.page.getByLabel('Current password').fill(user.password)
  await ana.page.getByLabel('New password').fill(password)
  await ana.clicks('Change password')
  await ana.page.getByText('The password was changed.').waitFor()
  await ana.signOut()
  await ana.enter({ name: 'ana@bücher.example', password })
  await ana.opensSetting('Mail')
  await ana.page.getByText('Your address is ana@bücher.example.').waitFor()
  ana.isContent()
})
