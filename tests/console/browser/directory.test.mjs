// Tests the page with an LDAP directory: a person signs in with its password, and an admin looks people up.
import assert from 'node:assert/strict'
import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, test } from 'node:test'
import { rootPassword } from './node.mjs'
import { stage } from './stage.mjs'

const kim = { name: 'kim', password: 'a glaze of the directory' }
const folder = mkdtempSync(join(tmpdir(), 'onggi-slapd-'))
const settings = join(folder, 'slapd.conf')
writeFileSync(settings, `include /etc/ldap/schema/core.schema\ndatabase ldif\ndirectory ${folder}\nsuffix o=kiln\n`)
const entries = [
  'dn: o=kiln\nobjectClass: organization',
  `dn: uid=kim,o=kiln\nobjectClass: person\nobjectClass: uidObject\ncn: Kim\nsn: Kim\nuserPassword: ${kim.password}`,
  'dn: cn=\\<b\\>potters,o=kiln\nobjectClass: groupOfNames\nmember: uid=kim,o=kiln',
]
const added = spawnSync('/usr/sbin/slapadd', ['-f', settings], { input: `${entries.join('\n\n')}\n`, encoding: 'utf8' })
if (added.status !== 0) throw new Error(added.stderr ?? added.error)

const free = createServer().listen(0, '127.0.0.1')
await once(free, 'listening')
const url = `ldap://127.0.0.1:${free.address().port}`
await once(free.close(), 'close')
// It listens long before the node is ready.
const slapd = spawn('/usr/sbin/slapd', ['-d', '0', '-f', settings, '-h', url], { stdio: 'ignore' })
after(() => {
  slapd.kill('SIGKILL')
  rmSync(folder, { recursive: true })
})

let node, browser
stage((set) => ({ node, browser } = set), { settings: [`ldap.servers=${url}`, 'ldap.start_tls=false', 'ldap.base=o=kiln', 'ldap.allowed_groups=*'] })

test('a person of the directory signs in, and an admin looks them up', async () => {
  const person = await browser.person()
  await person.signIn(node, kim)
  await person.opensSetting('Password')
  await person.card('Password').getByText('Change it there.').waitFor()
  assert.equal(await person.card('Password').locator('input').count(), 0)
  await person.context.close()

  const root = await browser.person()
  await root.signIn(node, { name: 'root', password: rootPassword })
  const { page } = root
  await page.goto(`${node.web}/server`)
  for (const [name, texts] of [['nobody', ['The directory does not find nobody.']], ['kim', ['Groups: <b>potters', 'Is the user kim here.']]]) {
    await page.getByLabel('Person to look up').fill(name)
    await page.keyboard.press('Enter')
    for (const text of [...texts, 'The server answers, and finds people.']) await page.getByText(text).waitFor()
  }
  await root.checkAccessibility('the directory')
  root.isContent()
  await root.context.close()
})

test('an admin reads in Korean why the directory fails', async () => {
  const root = await browser.person({ locale: 'ko-KR' })
  await root.signIn(node, { name: 'root', password: rootPassword })
  slapd.kill('SIGKILL')
  await once(slapd, 'exit')
  await root.page.goto(`${node.web}/server`)
  await root.page.getByLabel('조회할 사람').fill('kim')
  await root.page.keyboard.press('Enter')
  for (const before of ['', `${url}: `]) await root.page.getByText(new RegExp(`^\\s*${before}통신 오류: Connection refused`)).waitFor()
  await root.context.close()
})
