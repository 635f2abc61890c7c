// A person at a browser. Errors in the console of the page fail the test.
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join } from 'node:path'

export const modules = createRequire(join(process.env.ONGGI_BROWSER_MODULES, 'package.json'))
const { chromium } = modules('playwright-core')
const axe = readFileSync(modules.resolve('axe-core/axe.min.js'), 'utf8')
const PATIENCE_MS = 120_000
const SHOWN_REQUESTS_MAX = 10

export class Browser {
  static async start() {
    const browser = new Browser()
    browser.process = await chromium.launch({ executablePath: process.env.ONGGI_BROWSER, args: ['--no-sandbox'] })
    return browser
  }

  /** Opens a browser context with its own cookies. */
  async person(options = {}) {
    // Without animations, because checks could run while an element is still fading in.
    const calm = { locale: 'en-US', reducedMotion: 'reduce', ignoreHTTPSErrors: true, viewport: { width: 1280, height: 800 } }
    const context = await this.process.newContext({ ...calm, ...options })
    context.setDefaultTimeout(PATIENCE_MS)
    return Person.at(context)
  }

  end() {
    return this.process.close()
  }
}

export class Person {
  complaints = []
  #failedRequests = []

  static async at(context) {
    const person = new Person()
    person.context = context
    await person.openPage()
    return person
  }

  async openPage() {
    this.page = await this.context.newPage()
    this.page.on('pageerror', (error) => this.complaints.push(error.message))
    // Failed requests are expected. All other errors in the console are bugs of the page.
    this.page.on('console', (line) => line.type() === 'error' && !line.text().startsWith('Failed to load resource') && this.complaints.push(line.text()))
    const note = (request, result) => this.#failedRequests.push(`${request.method()} ${request.url()}: ${result}`)
    this.page.on('response', (response) => response.status() >= 400 && note(response.request(), response.status()))
    this.page.on('requestfailed', (request) => note(request, request.failure().errorText))
  }

  /** Returns what may explain a failed test: the address, the open dialogs, and the last requests that failed. */
  async describe() {
    const dialogs = await this.page.locator('dialog[open]').allInnerTexts().catch((error) => [error.message])
    const requests = this.#failedRequests.slice(-SHOWN_REQUESTS_MAX)
    return [`page: ${this.page.url()}`, `dialogs: ${JSON.stringify(dialogs)}`, 'failed requests:', ...requests].join('\n')
  }

  /** Crashes the page, as when memory runs out, and opens a new one. */
  async losePage() {
    const devtools = await this.context.newCDPSession(this.page)
    const lost = this.page.waitForEvent('crash')
    devtools.send('Page.crash').catch(() => {})
    await lost
    await this.openPage()
  }

  async signIn(node, user) {
    await this.page.goto(`${node.web}/drive`)
    await this.enter(user)
  }

  /** Signs in on the current page, and waits for the next one. */
  async enter({ name, password }, next = '[role=grid]') {
    await this.page.fill('input[name=username]', name)
    await this.page.fill('input[name=password]', password)
    await this.page.click('button[type=submit]')
    await this.page.waitForSelector(next)
  }

  /** Reloads the page after the server has ended the session, and waits for the sign-in form. */
  async findsSessionEnded() {
    // A page whose request is refused reloads itself, which may interrupt this reload.
    await this.page.reload().catch(() => {})
    await this.page.waitForSelector('input[name=username]')
  }

  row(name) {
    return this.page.locator('[role=row]', { has: this.page.getByLabel(`Select ${name}`, { exact: true }) })
  }

  card(title) {
    return this.page.locator('section', { has: this.page.getByRole('heading', { name: title, exact: true }) })
  }

  /** Clicks a button by its whole name, in the uppermost dialog if one is open. */
  async clicks(name) {
    const dialogs = this.page.locator('dialog[open]')
    await ((await dialogs.count()) > 0 ? dialogs.last() : this.page).getByRole('button', { name, exact: true }).click()
  }

  /** Opens one of the settings in the menu of the account. */
  async opensSetting(name) {
    await this.clicks('Account')
    await this.page.locator('dialog').getByRole('link', { name }).click()
  }

  async signOut() {
    await this.clicks('Account')
    await this.clicks('Sign out')
    await this.page.waitForSelector('input[name=username]')
  }

  /** Calls the API with the session's token against CSRF, as the page does. Returns the document of the answer. */
  async asks(node, method, path, data) {
    const { csrf } = await (await this.page.request.get(`${node.web}/console/session`)).json()
    const answer = await this.page.request.fetch(node.web + path, { method, data, headers: { 'X-Onggi-CSRF': csrf } })
    assert.ok(answer.ok(), await answer.text())
    return JSON.parse((await answer.text()) || '{}')
  }

  sees(name) {
    return this.row(name).waitFor()
  }

  /** Waits until this many uploads of a name are done. The row of a folder or of an older version shows earlier. */
  hasUploaded(name, times = 1) {
    return this.page.locator('li[data-state=done]', { hasText: name }).nth(times - 1).waitFor()
  }

  async select(name) {
    await this.row(name).locator('.tick').click()
  }

  async presses(...keys) {
    await this.page.focus('[role=grid]')
    for (const key of keys) await this.page.keyboard.press(key)
  }

  /** Drops local files and folders onto an element, as from a file manager. */
  async drop(paths, onto) {
    const { x, y, width, height } = await onto.boundingBox()
    const devtools = await this.context.newCDPSession(this.page)
    const drag = { x: x + width / 2, y: y + height / 2, data: { items: [], files: paths, dragOperationsMask: 1 } }
    for (const type of ['dragEnter', 'dragOver', 'drop']) await devtools.send('Input.dispatchDragEvent', { type, ...drag })
    await devtools.detach()
  }

  /** Checks WCAG 2.2 A and AA, as far as this can be automated. */
  async checkAccessibility(where) {
    const check = `globalThis.axe?.run(document, { resultTypes: ['violations'] })`
    // Each document gets axe once, because loading it takes longer than most checks.
    const { violations } = (await this.page.evaluate(check)) ?? (await this.page.evaluate(`${axe};${check}`))
    assert.deepEqual(violations.map(({ id, help, nodes }) => `${where}: ${id}: ${help}: ${nodes[0].html}`), [])
  }

  isContent() {
    assert.deepEqual(this.complaints, [])
  }
}
