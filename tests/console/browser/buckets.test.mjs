// Tests what people do with buckets: make one, store files, send a link, bring something back, and delete.
import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { digest, folder, large } from './disk.mjs'
import { Node, user } from './node.mjs'
import { s3 } from './s3.mjs'
import { stage } from './stage.mjs'

const pictures = join(process.env.ONGGI_BROWSER_MODULES, 'looks')
mkdirSync(pictures, { recursive: true })
let node, browser, ana
stage((set) => ({ node, browser, ana } = set))

const file = (name, text) => ({ name, mimeType: 'text/plain', buffer: Buffer.from(text) })
const give = (...files) => ana.page.setInputFiles('input[data-role=files]', files)
const read = async (bucket, key) => {
  const response = await ana.page.request.get(`${node.web}/account/buckets/${bucket}/object?${new URLSearchParams({ key })}`)
  return response.ok() ? response.body() : response.status()
}

async function create(name, ...wishes) {
  const { page } = ana
  await page.click('nav >> text=Buckets')
  await page.click('button:text-is("New bucket")')
  await page.fill('dialog input:not([type=checkbox])', name)
  for (const wish of wishes) await page.check(`dialog label:has-text("${wish}") input`)
  await page.click('dialog >> button:text-is("Create")')
  await page.waitForSelector(`h1:text-is("${name}")`, { state: 'attached' })
}

test('the first bucket', async () => {
  const { page } = ana
  await page.click('nav >> text=Buckets')
  await page.waitForSelector('text=Programs keep their files in buckets')
  await ana.checkAccessibility('no buckets')
  await page.click('button:text-is("New bucket")')
  await page.fill('dialog input:not([type=checkbox])', 'My photos')
  await page.click('dialog >> button:text-is("Create")')
  await page.waitForSelector('dialog >> text=Names have 3 to 63 lower-case letters')
  await ana.checkAccessibility('a new bucket')
  await page.click('dialog >> [aria-label=Close]')
  await create('photos', 'Enable Versioning')
  await page.waitForSelector('text=Nothing here yet')
})

test('files come in, and are found by the beginning of their names', async () => {
  const { page } = ana
  mkdirSync(join(folder, '2026/may'), { recursive: true })
  writeFileSync(join(folder, '2026/may/a #1?.txt'), 'kept as it is')
  await page.setInputFiles('input[data-role=folder]', join(folder, '2026'))
  await give(file('note.txt', 'first'), file('other.txt', 'other'))
  for (const name of ['a #1?.txt', 'note.txt', 'other.txt']) await ana.hasUploaded(name)
  await ana.sees('2026')
  await give(file('note.txt', 'second'))
  await page.click('dialog >> text=New version')
  await page.waitForSelector('dialog', { state: 'detached' })
  await ana.hasUploaded('note.txt', 2)
  await page.waitForSelector('text=3 items')
  assert.equal(String(await read('photos', 'note.txt')), 'second')

  await page.fill('input[type=search][aria-label^=Names]', 'no')
  await ana.row('other.txt').waitFor({ state: 'detached' })
  await page.fill('input[type=search][aria-label^=Names]', 'nothing')
  await page.waitForSelector('text=Nothing in this folder begins with “nothing”.')
  await page.fill('input[type=search][aria-label^=Names]', '')
  await ana.sees('other.txt')

  await page.getByText('2026', { exact: true }).click()
  await page.getByText('may', { exact: true }).click()
  await ana.sees('a #1?.txt')
  assert.match(page.url(), /[/]buckets[/]photos[?]folder=2026[/]may[/]$/)
  await page.reload()
  await ana.sees('a #1?.txt')
  await ana.presses('Backspace', 'Backspace')
  await ana.sees('note.txt')
  await ana.checkAccessibility('a bucket')
})

test('the search finds objects in every folder of the bucket', async () => {
  const { page } = ana
  await page.getByLabel('Search in photos').fill('MAY #1')
  await page.keyboard.press('Enter')
  await ana.row('a #1?.txt').getByText('2026/may/').waitFor()
  await page.reload()
  await page.getByText('1 item').waitFor()
  await ana.checkAccessibility('what was found in a bucket')
  await page.getByText('Back to the folder').click()
  await ana.sees('note.txt')
})

test('a new folder is entered, and what a program stores there shows after a refresh', async () => {
  const { page } = ana
  await ana.clicks('New folder')
  await page.getByLabel('Folder name').fill('inbox')
  await ana.clicks('Save')
  await page.waitForSelector('text=Nothing here yet')
  const { csrf } = await (await page.request.get(`${node.web}/console/session`)).json()
  await page.request.post(`${node.web}/account/buckets/photos/upload?key=inbox/late.txt`, { data: 'x'.repeat(5000), headers: { 'X-Onggi-CSRF': csrf } })
  await ana.clicks('Refresh')
  await page.waitForSelector('text=Whole bucket: 5 kB keeps versions')
  await page.getByText('late.txt', { exact: true }).click()
  await page.waitForSelector('dialog >> text=s3://photos/inbox/late.txt')
  await page.waitForSelector(`dialog >> text=${createHash('md5').update('x'.repeat(5000)).digest('hex')}`)
  await page.click('dialog >> [aria-label=Close]')
  await ana.presses('Backspace')
  await ana.sees('note.txt')
})

test('a large file is uploaded in pieces', async () => {
  const path = large('film.bin', 20)
  await ana.page.setInputFiles('input[data-role=files]', path)
  await ana.hasUploaded('film.bin')
  const stored = createHash('sha256').update(await read('photos', 'film.bin')).digest('hex')
  assert.equal(stored, await digest(path))
})

test('a link is sent to somebody without an account', async () => {
  const { page } = ana
  await page.getByText('note.txt', { exact: true }).first().click()
  await page.click('dialog >> text=Create link')
  const url = await page.inputValue('dialog [role=status] input')
  await ana.checkAccessibility('a file of a bucket')
  const guest = await browser.person()
  const answer = await guest.page.request.get(url)
  assert.equal(await answer.text(), 'second')
  await guest.context.close()
})

test('a program gets a key for this bucket alone', async () => {
  const { page } = ana
  await page.click('dialog >> [aria-label=Close]')
  await ana.presses('Escape')
  await page.getByRole('button', { name: 'Connect' }).click()
  await page.click('text=Create key')
  await page.waitForSelector('li:has-text("photos") >> text=/^photos$/')
  const key = await page.locator('[role=status] code').allTextContents()
  await page.waitForSelector(`pre:has-text("aws s3 ls s3://photos/")`)
  const { s3: endpoint } = await (await page.request.get(`${node.web}/account`)).json()
  assert.equal(await s3(endpoint, key, 'GET', '/photos'), 200)
  assert.equal(await s3(endpoint, key, 'GET', '/ana--drive'), 403)
  await page.goBack()
  await ana.sees('note.txt')
})

test('an older version comes back', async () => {
  const { page } = ana
  await page.getByText('note.txt', { exact: true }).first().click()
  await page.locator('dialog li.version').nth(1).getByText('Restore').click()
  await page.locator('dialog li.version').nth(2).waitFor()
  assert.equal(String(await read('photos', 'note.txt')), 'first')
  await page.locator('dialog').getByText('Preview').first().click()
  assert.equal(await page.textContent('pre'), 'first')
  await page.keyboard.press('Escape')
  await page.keyboard.press('Escape')
  await page.waitForSelector('dialog', { state: 'detached' })
})

test('what was deleted comes back, at once or later', async () => {
  const { page } = ana
  await ana.select('2026')
  await ana.select('other.txt')
  await ana.presses('Delete')
  await page.waitForSelector('text=Deleted 2 files.')
  assert.equal(await read('photos', 'other.txt'), 404)
  await ana.row('other.txt').waitFor({ state: 'detached' })
  await page.click('button:text-is("Undo")')
  await ana.sees('2026')
  await ana.sees('other.txt')

  await ana.select('other.txt')
  await page.click('[role=toolbar] >> text=Delete')
  await ana.row('other.txt').waitFor({ state: 'detached' })
  await page.click('text=Show deleted')
  await page.getByText('other.txt', { exact: false }).first().click()
  await page.waitForSelector('dialog >> text=This file was deleted on')
  await page.click('dialog >> button:text-is("Restore")')
  await page.waitForSelector('text=“other.txt” was restored.')
  await page.keyboard.press('Escape')
  assert.equal(String(await read('photos', 'other.txt')), 'other')
})

test('without versions, the page asks before it deletes', async () => {
  const { page } = ana
  await create('scratch')
  mkdirSync(join(folder, 'many'), { recursive: true })
  for (let number = 0; number < 12; number++) writeFileSync(join(folder, 'many', `${number}.txt`), 'x')
  await page.setInputFiles('input[data-role=folder]', join(folder, 'many'))
  await ana.sees('many')
  await page.waitForSelector('text=All uploads are complete')
  await ana.select('many')
  await page.click('[role=toolbar] >> text=Delete')
  await page.waitForSelector('dialog >> text=12 files will be gone for good.')
  await ana.checkAccessibility('the question before deleting')
  await page.click('dialog >> button:text-is("Delete forever")')
  await page.waitForSelector('text=Nothing here yet')
})

test('a bucket with more objects than a page', async () => {
  const { page } = ana
  const { csrf } = await (await page.request.get(`${node.web}/console/session`)).json()
  const store = (number) => {
    const key = `log/${String(number).padStart(4, '0')}`
    return page.request.post(`${node.web}/account/buckets/scratch/upload?key=${key}`, { data: 'x', headers: { 'X-Onggi-CSRF': csrf } })
  }
  for (let at = 0; at < 1040; at += 20) await Promise.all(Array.from({ length: 20 }, (_, index) => store(at + index)))
  await page.goto(`${node.web}/buckets/scratch?q=1039`)
  await ana.sees('1039')
  await page.goto(`${node.web}/buckets/scratch?folder=log/`)
  await page.waitForSelector('text=The first 1,000 items.')
  await ana.presses('End')
  await page.waitForSelector('text=1,040 items')
  await ana.presses('End')
  await ana.sees('1039')
  await ana.presses('Control+a', 'Delete')
  await page.click('dialog >> text=1,040 files will be gone for good.')
  await page.click('dialog >> button:text-is("Delete forever")')
  await page.waitForSelector('text=Deleted 1,040 files.')
  await page.goto(`${node.web}/buckets/scratch`)
})

test('settings are forms, and documents for the rest', async () => {
  const { page } = ana
  await page.getByRole('button', { name: 'Settings' }).click()
  const card = (title) => page.locator('section', { has: page.locator(`h2:text-is("${title}")`) })
  const save = async (title) => {
    const saved = page.waitForResponse((answer) => answer.url().includes('/settings/') && answer.request().method() === 'PUT')
    await card(title).getByRole('button', { name: 'Save', exact: true }).click()
    assert.equal((await saved).status(), 204)
  }
  await card('Public and team access').getByText('This bucket is private.').waitFor()
  await card('Versioning').getByText('Off: ').waitFor()
  await card('Public and team access').getByLabel('Let anybody read the files').check()
  await save('Public and team access')
  await card('Versioning').getByLabel('Enable Versioning').check()
  await save('Versioning')
  await ana.checkAccessibility('the settings of a bucket')
  await page.reload()
  await card('Public and team access').getByText('This bucket is public: anybody with the address').waitFor()
  await card('Versioning').getByText('Enabled: ').waitFor()
  assert.ok(await card('Public and team access').getByLabel('Let anybody read the files').isChecked())
  assert.ok(await card('Versioning').getByLabel('Enable Versioning').isChecked())
  const { s3 } = await (await page.request.get(`${node.web}/account`)).json()
  const guest = await browser.person()
  assert.equal((await guest.page.request.get(`${s3}/scratch/none`)).status(), 403, 'its names are not public')
  await guest.context.close()

  await card('Public and team access').getByText('Advanced').click()
  const document = card('Public and team access').getByLabel('Document: Public and team access')
  await document.fill((await document.inputValue()).replace('scratch/*', 'scratch/open/*'))
  await card('Public and team access').getByText('Save document').click()
  await card('Public and team access').getByText('This was set by a document that has no form').waitFor()
  await card('Public and team access').getByText('This bucket is public: its policy or its ACL').waitFor()
})

const setting = (name) => `${node.web}/account/buckets/scratch/settings/${name}`
const stored = async (name) => (await ana.page.request.get(setting(name))).text()

/** Sets a document as another tool would, and returns it as the server has it. */
async function store(name, data) {
  const { csrf } = await (await ana.page.request.get(`${node.web}/console/session`)).json()
  assert.equal((await ana.page.request.put(setting(name), { data, headers: { 'X-Onggi-CSRF': csrf } })).status(), 204)
  return stored(name)
}

async function saveRule(fields) {
  for (const [label, text] of Object.entries(fields)) await ana.page.locator('dialog').getByLabel(label).fill(text)
  await ana.clicks('Save')
  await ana.page.waitForSelector('dialog', { state: 'detached' })
}

test('lifecycle rules are a list, and an edit keeps what the form lacks', async () => {
  const { page } = ana
  const card = ana.card('Lifecycle')
  await card.getByRole('button', { name: 'Add rule' }).click()
  await ana.clicks('Save')
  await page.waitForSelector('text=Choose at least one thing to delete or move.')
  await page.getByLabel('Current versions').first().selectOption('days')
  await ana.checkAccessibility('a lifecycle rule')
  await saveRule({ Name: 'logs', Prefix: 'logs/', 'Days after the upload': '30' })
  await card.getByText('Only files with the prefix “logs/”. Files expire after 30 days.').waitFor()

  const tag = '<Tag><Key>kind</Key><Value>a b</Value></Tag>'
  const rule = (id, filter, action) => `<Rule><ID>${id}</ID><Filter>${filter}</Filter><Status>Enabled</Status>${action}</Rule>`
  const rules = [
    rule('tagged', tag, '<Expiration><Date>2999-01-01T00:00:00Z</Date></Expiration>'),
    rule('large', '<And><Prefix>a&amp;b/</Prefix><ObjectSizeGreaterThan>1234</ObjectSizeGreaterThan></And>', '<Expiration><Days>7</Days></Expiration>'),
  ]
  const set = (...some) => store('lifecycle', `<LifecycleConfiguration>${some.join('')}</LifecycleConfiguration>`)
  await set(rules[0])
  await page.reload()
  await ana.clicks('Edit the rule tagged')
  // The second rule comes while the dialog is open.
  const before = await set(...rules)
  await saveRule({ Prefix: 'x/' })
  const second = before.replace(tag, `<And><Prefix>x/</Prefix>${tag}</And>`)
  assert.equal(await stored('lifecycle'), second)
  await ana.clicks('Edit the rule large')
  await saveRule({ 'Days after the upload': '8' })
  assert.equal(await stored('lifecycle'), second.replace('<Days>7<', '<Days>8<'))

  await ana.clicks('Edit the rule large')
  await set('<Rule><ID>old</ID><Prefix>old/</Prefix><Status>Disabled</Status><Expiration><Days>7</Days></Expiration></Rule>')
  await ana.clicks('Save')
  await page.waitForSelector('text=This rule was changed elsewhere')
  await ana.clicks('Cancel')
  await card.getByText('No rule is enabled.').waitFor()
  await card.getByRole('button', { name: 'Add rule' }).click()
  await saveRule({ Name: 'uploads', 'Abort incomplete uploads': '3' })
  await card.getByText('1 rule is enabled.').waitFor()
  for (const name of ['old', 'uploads']) {
    await ana.clicks(`Delete the rule ${name}`)
    await ana.clicks('Delete')
    await page.waitForSelector('dialog', { state: 'detached' })
  }
  assert.equal((await page.request.get(setting('lifecycle'))).status(), 404)
})

test('CORS rules are a list', async () => {
  const { page } = ana
  const rule = '<ID>app</ID><AllowedOrigin>https://*.example</AllowedOrigin><AllowedMethod>PUT</AllowedMethod><AllowedMethod>GET</AllowedMethod><MaxAgeSeconds>0</MaxAgeSeconds>'
  const before = await store('cors', `<CORSConfiguration><CORSRule>${rule}</CORSRule></CORSConfiguration>`)
  await page.reload()
  await ana.clicks('Edit the rule app')
  await saveRule({ 'Max age': '60' })
  assert.equal(await stored('cors'), before.replace('>0<', '>60<'))
  await ana.card('CORS').getByRole('button', { name: 'Add rule' }).click()
  await page.getByLabel('POST').check()
  await ana.checkAccessibility('a CORS rule')
  await saveRule({ 'Allowed origins': 'https://a.test/ https://b.test' })
  await ana.card('CORS').locator('li', { hasText: 'https://a.test, https://b.test' }).getByText('Methods: GET, HEAD, POST.').waitFor()
  await page.getByRole('button', { name: 'CORS: on', exact: true }).waitFor()
})

test('every form knows again what it has set', async () => {
  const { page } = ana
  const card = (title) => page.locator('section', { has: page.locator(`h2:text-is("${title}")`) })
  const wishes = [
    ['Encryption', 'Encrypt new files', true],
    ['Replication', 'Destination bucket', 'photos'],
    ['Website', 'Show this bucket as a website', true],
    ['Tags', 'Names and values', 'sum=1+1=2, team=web'],
    ['Object Lock', 'Lock new files for days', '1'],
  ]
  for (const [title, label, wish] of wishes) {
    // Copies are only for buckets without locks.
    if (title === 'Object Lock') {
      await card('Replication').getByLabel('Destination bucket').fill('')
      const removed = page.waitForResponse((answer) => answer.url().endsWith('/settings/replication') && answer.request().method() === 'DELETE')
      await card('Replication').getByRole('button', { name: 'Save', exact: true }).click()
      assert.equal((await removed).status(), 204)
    }
    const field = card(title).getByLabel(label)
    await (wish === true ? field.check() : field.fill(wish))
    const saved = page.waitForResponse((answer) => answer.url().includes('/settings/') && answer.request().method() === 'PUT')
    await card(title).getByRole('button', { name: 'Save', exact: true }).click()
    assert.equal((await saved).status(), 204, title)
    await page.reload()
    await field.waitFor()
    assert.equal(wish === true ? await field.isChecked() : await field.inputValue(), wish, title)
    await page.getByRole('button', { name: `${title}: on`, exact: true }).waitFor()
  }
  await card('Object Lock').getByText('New files are locked for 1 day. Compliance').waitFor()
  await card('Replication').getByText('A bucket with Object Lock cannot be replicated').waitFor()
})

test('a full bucket goes when its name is typed', async () => {
  const { page } = ana
  await page.click('nav >> text=Buckets')
  await page.waitForSelector('li:has-text("scratch") em:text-is("public")')
  await page.getByText('photos', { exact: true }).click()
  await page.getByRole('button', { name: 'Settings' }).click()
  const purge = page.locator('section', { hasText: 'Delete this bucket' }).getByRole('button')
  assert.ok(await purge.isDisabled())
  await page.getByLabel('To confirm, type the name of the bucket').fill('photos')
  await purge.click()
  await page.waitForSelector('text=The bucket photos was deleted.')
  assert.equal(await page.locator('main li:has-text("photos")').count(), 0)
})

test('a bucket of somebody else is opened by its name, and offers what is allowed', async () => {
  await create('team')
  await give(file('plan.txt', 'of ana'))
  await ana.hasUploaded('plan.txt')
  const rule = (Action, rest, Condition) => ({ Effect: 'Allow', Principal: '*', Action, Resource: `arn:aws:s3:::team${rest}`, Condition })
  const Statement = [rule('s3:ListBucket', '', { StringEquals: { 's3:prefix': '' } }), rule('s3:GetObject', '/*'), rule('s3:PutObject', '/inbox/*')]
  const { csrf } = await (await ana.page.request.get(`${node.web}/console/session`)).json()
  assert.ok((await ana.page.request.put(`${node.web}/account/buckets/team/settings/policy`, { headers: { 'X-Onggi-CSRF': csrf }, data: { Statement } })).ok())

  const guest = { name: 'gil', password: 'a guest at the kiln' }
  node.takeIn(guest)
  const gil = await browser.person()
  const { page } = gil
  await gil.signIn(node, guest)
  const open = async (name) => {
    await page.click('nav >> text=Buckets')
    await gil.clicks('Open by name')
    await page.fill('dialog input', name)
    await gil.clicks('Open')
  }
  await open('scratch')
  await page.waitForSelector('dialog >> text=ask its owner')
  await gil.checkAccessibility('opening by name')
  await page.keyboard.press('Escape')

  const { promise: held, resolve: hold } = Promise.withResolvers()
  await page.route('**/team/list', hold)
  await open('team')
  await page.waitForSelector('[role=grid][aria-busy=true] ~ .grey i')
  await (await held).continue()
  await page.unroute('**/team/list')
  await page.waitForSelector('text=of somebody else')
  assert.equal(await page.locator('.grey, button:has-text("Upload"), button:has-text("Settings")').count(), 0)
  await page.getByText('plan.txt', { exact: true }).click()
  const address = await page.getByRole('link', { name: 'Download' }).getAttribute('href')
  assert.equal(await (await page.request.get(node.web + address)).text(), 'of ana')
  assert.equal(await page.locator('dialog button:has-text("Delete")').count(), 0)
  await page.keyboard.press('Escape')

  await open('s3://team/inbox')
  await page.waitForSelector('text=You may upload files here')
  await page.setInputFiles('input[data-role=files]', file('gift.txt', 'of gil'))
  await gil.hasUploaded('gift.txt')
  assert.equal(String(await read('team', 'inbox/gift.txt')), 'of gil')
  await page.click('nav >> text=Buckets')
  await gil.clicks('Take team off this list')
  assert.deepEqual(await gil.card('Buckets of others').getByRole('link').allTextContents(), ['team/inbox'])
  gil.isContent()
  await gil.context.close()
})

for (const [device, options] of Object.entries({ phone: { viewport: { width: 390, height: 800 }, hasTouch: true, isMobile: true }, desk: { viewport: { width: 1440, height: 900 } } })) {
  test(`nothing is cut off on a ${device}`, async () => {
    const person = await browser.person({ ...options, colorScheme: device === 'phone' ? 'dark' : 'light' })
    const { page } = person
    await person.signIn(node, user)
    const look = async (name) => {
      assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), `${name} is wider than the screen`)
      await page.screenshot({ path: join(pictures, `${name} on a ${device}.png`) })
    }
    await page.getByRole('link', { name: 'Buckets' }).click()
    await page.waitForSelector('text=scratch')
    await look('buckets')
    await page.click('text=scratch')
    await page.setInputFiles('input[data-role=files]', file(`${device}.txt`, 'seen'))
    await person.sees(`${device}.txt`)
    await look('a bucket')
    await page.getByText(`${device}.txt`, { exact: true }).first().click()
    await page.waitForSelector('dialog >> text=Create link')
    await look('a file of a bucket')
    await page.click('dialog >> [aria-label=Close]')
    await person.presses('Escape')
    await page.getByRole('button', { name: 'Settings' }).click()
    await page.waitForSelector('h2:text-is("Lifecycle")')
    await look('the settings of a bucket')
    if (device === 'phone') {
      await person.opensSetting('Devices')
      await page.waitForSelector('text=App passwords')
    }
    person.isContent()
    await person.context.close()
  })
}

test('the page complained of nothing', () => ana.isContent())

test('over plain HTTP, buckets work, and the page warns and offers no drive', async () => {
  const plain = await Node.start({ settings: ['web.plain_http=true'] })
  try {
    const person = await browser.person()
    const { page } = person
    await page.goto(`${plain.web.replace('https', 'http')}/drive`)
    await person.enter(user, 'text=This connection is not encrypted')
    assert.equal(await page.locator('nav a[href="/trash"]').count(), 0)
    assert.equal(await page.getAttribute('text=Switch to HTTPS', 'href'), `${plain.web}/drive`)
    await page.click('nav >> text=Buckets')
    await person.clicks('New bucket')
    await page.fill('dialog input:not([type=checkbox])', 'plain')
    await page.click('dialog >> button:text-is("Create")')
    await page.waitForSelector('h1:text-is("plain")', { state: 'attached' })
    await page.setInputFiles('input[data-role=files]', file('a.txt', 'a'))
    await person.hasUploaded('a.txt')
    person.isContent()
  } finally {
    await plain.end()
  }
})
