// Tests that important elements are visible, light and dark, on a desktop and on a phone. Screenshots are not compared
// with stored ones. The latest are saved beside the tests' modules, for people to look at.
import assert from 'node:assert/strict'
import { mkdirSync, readFileSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { rootPassword, user } from './node.mjs'
import { measured } from './picture.mjs'
import { stage } from './stage.mjs'

const pictures = join(process.env.ONGGI_BROWSER_MODULES, 'looks')
mkdirSync(pictures, { recursive: true })
const phone = { viewport: { width: 390, height: 800 }, hasTouch: true, isMobile: true }
/** Minimum contrast of icons and controls (WCAG 2.2, 1.4.11). axe checks the contrast of text. */
const CONTRAST_MIN = 3
const LIGHT_FROM = 0.5
let node, browser, ana
stage((set) => ({ node, browser, ana } = set))

/** Checks that an element is in view, not covered, and has enough contrast. */
async function isSeen(page, selector) {
  const element = page.locator(selector).first()
  await element.click({ trial: true })
  const { contrast } = await measured(page, await element.screenshot())
  assert.ok(contrast >= CONTRAST_MIN, `${selector} has a contrast of ${contrast}`)
}

async function isLight(page, name) {
  const { light } = await measured(page, await page.screenshot({ path: join(pictures, `${name}.png`) }))
  return light >= LIGHT_FROM
}

const onBoth = ['text=Upload files', '[type=search]', 'nav >> text=Files', 'nav >> text=Recent', 'nav >> text=Photos', '[role=gridcell].modified', '[role=row] >> text=seen.txt', '[aria-label="Select seen.txt"]']
const ofAccount = ['text=/ used$/', 'text=Password', 'select', 'text=Sign out']

test('there is something to see', async () => {
  await ana.page.setInputFiles('input[data-role=files]', { name: 'seen.txt', mimeType: 'text/plain', buffer: Buffer.from('seen') })
  await ana.sees('seen.txt')
})

for (const colorScheme of ['light', 'dark']) {
  test(`on a desk, ${colorScheme}`, async () => {
    const person = await browser.person({ colorScheme })
    await person.signIn(node, user)
    await person.sees('seen.txt')
    for (const selector of [...onBoth, 'nav >> text=Trash', 'text=/ used$/', '[aria-label=Account]']) await isSeen(person.page, selector)
    assert.equal(await isLight(person.page, `desk ${colorScheme}`), colorScheme === 'light')
    await person.context.close()
  })

  test(`on a phone, ${colorScheme}, and then the other way`, async () => {
    const person = await browser.person({ ...phone, colorScheme })
    await person.signIn(node, user)
    await person.sees('seen.txt')
    for (const selector of onBoth) await isSeen(person.page, selector)
    assert.equal(await isLight(person.page, `phone ${colorScheme}`), colorScheme === 'light')
    await person.page.click('nav >> text=More')
    await isSeen(person.page, 'dialog >> text=Trash')
    await person.page.click('dialog [aria-label=Close]')
    await person.page.click('[aria-label=Account]')
    for (const selector of ofAccount) await isSeen(person.page, `dialog >> ${selector}`)
    await person.checkAccessibility('the account on a phone')
    await person.page.getByLabel('Theme').selectOption(colorScheme === 'light' ? 'dark' : 'light')
    await person.page.click('dialog [aria-label=Close]')
    assert.equal(await isLight(person.page, `phone ${colorScheme}, the other way`), colorScheme !== 'light')
    await person.context.close()
  })
}

test('the pages for managing fit a phone, in the dark and in Korean', async () => {
  const root = await browser.person({ ...phone, colorScheme: 'dark', locale: 'ko-KR' })
  const { page } = root
  await root.signIn(node, { name: 'root', password: rootPassword })
  const pages = { overview: 'main li', server: 'main li', 'server/teams': 'main form', 'server/cluster': '[role=meter]', 'server/remotes': 'main section + section', 'server/requests': 'main li', access: 'main form' }
  for (const [address, loaded] of Object.entries(pages)) {
    await page.goto(`${node.web}/${address}`)
    await page.waitForSelector(loaded)
    assert.ok(await page.locator('main').evaluate((main) => main.scrollWidth <= main.clientWidth), `${address} is wider than the screen`)
    await root.checkAccessibility(address)
    assert.equal(await isLight(page, `${address.replace('/', ' ')} on a phone`), false)
  }
  root.isContent()
  await root.context.close()
})

test('in the language of the browser', async () => {
  for (const [locale, language, upload] of [['ko-KR', 'ko', '파일 업로드'], ['fi-FI', 'en', 'Upload files']]) {
    const person = await browser.person({ ...phone, locale })
    const { page, context, complaints } = person
    await person.signIn(node, user)
    await page.getByRole('button', { name: upload }).waitFor()
    await page.getByText(language === 'ko' ? '항목 1개' : '1 item', { exact: true }).waitFor()
    assert.deepEqual([await page.getAttribute('html', 'lang'), complaints], [language, []])
    await context.close()
  }
})

test('the server refuses in Korean, too', async () => {
  const person = await browser.person({ ...phone, locale: 'ko-KR' })
  await person.signIn(node, user)
  await person.page.setInputFiles('input[data-role=files]', { name: 'Who?.txt', mimeType: 'text/plain', buffer: Buffer.from('a') })
  await person.page.getByText('Windows에서 쓸 수 없는 이름입니다.').waitFor()
  const { login } = await (await person.page.request.post(`${node.web}/index.php/login/v2`)).json()
  await person.page.goto(login)
  for (const [password, answer] of [['wrong', '사용자 이름이나 비밀번호가 틀렸습니다.'], [user.password, '앱으로 돌아가세요.']]) {
    await person.page.getByLabel('사용자 이름').fill(user.name)
    await person.page.getByLabel('비밀번호').fill(password)
    await person.clicks('로그인하고 허용')
    await person.page.getByText(answer).waitFor()
  }
  await person.context.close()

  const read = (path) => readFileSync(join(import.meta.dirname, '../../..', path), 'utf8')
  const sources = (folder) => readdirSync(join(import.meta.dirname, '../../..', folder), { recursive: true }).filter((name) => name.endsWith('.rs')).map((name) => `${folder}/${name}`)
  const table = 'src/foundation/formats/reason.rs'
  // The file of the table converts some errors itself. Its tests do not count as uses.
  const code = (path) => (path === table ? read(path).split('#[cfg(test)]\nmod tests')[0] : read(path))
  const server = sources('src').filter((path) => !path.includes('node_modules')).map(code).join()
  const reasons = [...read(table).matchAll(/^ {4}"\w+" => (\w+)/gm)].map((match) => match[1])
  assert.deepEqual([reasons.length > 20, reasons.filter((reason) => !new RegExp(`Reason::${reason}\\b`).test(server))], [true, []])
})

test('a long name keeps its ending, and a double click opens once', async () => {
  const person = await browser.person({ viewport: phone.viewport })
  const { page } = person
  await person.signIn(node, user)
  await page.setInputFiles('input[data-role=files]', { name: `a${' long'.repeat(20)} name.exe`, mimeType: 'text/plain', buffer: Buffer.from('a') })
  const label = page.locator('.label', { hasText: 'name.exe' })
  assert.deepEqual(await label.evaluate((label) => [label.scrollWidth <= label.clientWidth, label.childNodes[1].textContent]), [true, '.exe'])

  const { csrf } = await (await page.request.get(`${node.web}/console/session`)).json()
  await page.request.post(`${node.web}/files/create_folder`, { data: { path: '/outer/inner/innermost' }, headers: { 'X-Onggi-CSRF': csrf } })
  await page.goto(`${node.web}/drive/outer`)
  await person.row('inner').locator('.label').click()
  await person.sees('innermost')
  await page.mouse.down({ clickCount: 2 })
  await page.mouse.up({ clickCount: 2 })
  assert.equal(page.url(), `${node.web}/drive/outer/inner`)
  await person.context.close()
})
