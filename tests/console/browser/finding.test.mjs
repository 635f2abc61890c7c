// Tests the ways to a file that do not lead through its folder: photos, recent, stars, search, activity, shares.
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { test } from 'node:test'
import { program } from './program.mjs'
import { stage } from './stage.mjs'

const bob = { name: 'bob', password: 'another kiln at noon' }
let node, browser, ana, post
stage(async (set) => {
  ;({ node, browser, ana } = set)
  post = await program(browser, node, 'laptop')
})

const put = async (path, data, year = 2020) => assert.ok((await post(`/files/upload?path=${path}&client_modified=${year}-06-15T12:00:00Z`, data)).ok())
const picture = (codec) => execFileSync('ffmpeg', `-loglevel error -f lavfi -i color=red:2400x1200 -frames:v 1 -c:v ${codec} -f image2pipe -`.split(' '), { maxBuffer: 1 << 24 })
const go = (name) => ana.page.getByRole('navigation', { name: 'Main' }).getByRole('link', { name }).click()
const hasWidth = (selector, width) => ana.page.waitForFunction(([selector, width]) => document.querySelector(selector)?.naturalWidth === width, [selector, width])
/** Waits until the grid has exactly these labels. */
const lists = (names, { page } = ana) =>
  page.waitForFunction((names) => [...document.querySelectorAll('[role=row] .label')].map((label) => label.firstChild.textContent.trim()).join() === names, names.join())

test('photos of all folders by month, as thumbnails, also of a TIFF', async () => {
  await put('/trips/scan.tiff', picture('tiff -pix_fmt rgb24'), 2019)
  await put('/jar.jpg', picture('mjpeg'), 2021)
  for (const name of ['jar 10.txt', 'jar 9.txt']) await put(`/trips/${name}`, name)
  await hasWidth('[role=row] img', 480)
  await go('Photos')
  await hasWidth('[aria-label="scan.tiff"] img', 480)
  assert.deepEqual(await ana.page.locator('main h2').allTextContents(), ['June 2021', 'June 2019'])
  await ana.checkAccessibility('photos')
  await ana.page.focus('[aria-label="jar.jpg"]')
  await ana.page.keyboard.press('ArrowDown')
  await ana.page.waitForSelector('[aria-label="scan.tiff"]:focus')
  await ana.page.keyboard.press('Enter')
  await hasWidth('dialog img', 2048)
  await ana.page.locator('dialog .zoom').evaluate((target) => {
    const at = (clientX) => [new Touch({ identifier: 1, target, clientX })]
    target.dispatchEvent(new TouchEvent('touchstart', { bubbles: true, touches: at(100) }))
    target.dispatchEvent(new TouchEvent('touchend', { bubbles: true, changedTouches: at(300) }))
  })
  await hasWidth('dialog img[alt="jar.jpg"]', 2400)
  await ana.page.keyboard.press('Escape')
})

test('recent files, of which one gets a star', async () => {
  await go('Recent')
  await lists(['jar 9.txt', 'jar 10.txt', 'jar.jpg', 'scan.tiff'])
  await ana.presses('Home', 's')
  await ana.row('jar 9.txt').getByLabel('starred').waitFor()
  await ana.checkAccessibility('recent')
  await ana.page.goto(`${node.web}/starred`)
  await lists(['jar 9.txt'])
  await ana.select('jar 9.txt')
  await ana.clicks('Remove star')
  await ana.page.waitForSelector('text=Give files and folders a star')
})

test('a search is sorted as people count, and narrowed by type, date and folder', async () => {
  const { page } = ana
  await page.goto(`${node.web}/drive/trips`)
  await page.fill('[type=search]', 'jar')
  await page.keyboard.press('Enter')
  await lists(['jar 9.txt', 'jar 10.txt', 'jar.jpg'])
  await page.getByLabel('Type').selectOption('Pictures')
  await lists(['jar.jpg'])
  await page.getByLabel('Type').selectOption('Any')
  await page.getByLabel('Location').selectOption('trips')
  await lists(['jar 9.txt', 'jar 10.txt'])
  await page.getByLabel('Modified').selectOption('Today')
  await page.waitForSelector('text=Nothing found')
  await ana.checkAccessibility('search')
})

test('a search finds words in files, and shows their line as text', async () => {
  const { page } = ana
  await put('/minutes.md', '# March\n<b>가마</b> 회의록을 보냅니다\nend')
  await page.goto(`${node.web}/drive`)
  await page.fill('[type=search]', '회의록')
  await page.keyboard.press('Enter')
  await lists(['minutes.md'])
  const line = ana.row('minutes.md').locator('.context')
  assert.deepEqual([await line.textContent(), await line.locator('mark').textContent()], ['<b>가마</b> 회의록을 보냅니다', '회의록'])

  // As for a PDF, the first answer has no line. The hit is shown while the second answer is awaited.
  const entry = await (await post('/files/metadata', { path: '/minutes.md' })).json()
  const early = { hits: [{ entry, root: null, context: null }], has_more: false, indexing: false }
  const { promise: held, resolve: release } = Promise.withResolvers()
  await page.route('**/files/search_contents', (route) =>
    route.request().postDataJSON().wait_for_context ? held.then(() => route.continue()) : route.fulfill({ json: early }),
  )
  await page.reload()
  await lists(['minutes.md'])
  assert.equal(await line.count(), 0)
  release()
  await line.waitFor()
  await page.unroute('**/files/search_contents')
  await ana.checkAccessibility('search in contents')

  assert.ok((await post('/files/delete', { path: '/minutes.md' })).ok())
  await page.waitForSelector('text=Nothing found')
})

test('chosen files are one download', async () => {
  await ana.page.goto(`${node.web}/search?q=jar`)
  for (const name of ['jar 9.txt', 'jar.jpg']) await ana.select(name)
  const [download] = await Promise.all([ana.page.waitForEvent('download'), ana.clicks('Download')])
  const files = execFileSync('unzip', ['-Z1', await download.path()], { encoding: 'utf8' }).split('\n').filter((name) => /[^/]$/.test(name))
  assert.deepEqual([download.suggestedFilename(), files.sort()], ['Drive.zip', ['Drive/jar.jpg', 'Drive/trips/jar 9.txt']])
})

test('a file is dragged to the trash, which the activity tells', async () => {
  const { page } = ana
  await page.goto(`${node.web}/drive/trips`)
  await ana.row('jar 10.txt').hover()
  await page.mouse.down()
  await page.mouse.move(600, 500, { steps: 3 })
  const { x, y } = await page.getByRole('link', { name: 'Trash' }).boundingBox()
  await page.mouse.move(x + 20, y + 10, { steps: 3 })
  await page.mouse.up()
  await page.waitForSelector('text=Moved to the trash.')
  await ana.clicks('Activity')
  assert.match(await page.textContent('dialog li'), /jar 10\.txt\s+Moved to the trash · ana/)
  await ana.checkAccessibility('activity')
})

test('a file is shared with a person who is found while typing, is told, and edits it', async () => {
  const { page } = ana
  node.takeIn(bob)
  await page.goto(`${node.web}/drive/trips`)
  await ana.select('jar 9.txt')
  await ana.clicks('Share')
  await page.getByLabel('User name').fill('b')
  await page.getByLabel('User name').fill(await page.getAttribute('datalist option', 'value'))
  await page.getByLabel('Permission', { exact: true }).selectOption('editor')
  await ana.clicks('Add')
  await page.getByLabel('Remove bob').waitFor()

  const other = await browser.person()
  await other.signIn(node, bob)
  await other.page.waitForSelector('text=ana shared “jar 9.txt” with you.')
  await other.page.getByRole('link', { name: 'Shared with me 1 new' }).click()
  await other.page.getByLabel('Open jar 9.txt').click()
  await other.clicks('Edit')
  await other.page.getByLabel('Text of the file').fill('by bob')
  await other.clicks('Save')
  await other.page.waitForSelector('text=was saved')
  const stored = async () => (await post('/files/download', { path: '/trips/jar 9.txt' })).text()
  await other.page.waitForSelector('dialog pre:text-is("by bob")')
  await other.clicks('Close')
  assert.equal(await stored(), 'by bob')
  const [chooser] = await Promise.all([other.page.waitForEvent('filechooser'), other.clicks('Upload a new version of jar 9.txt')])
  await chooser.setFiles({ name: 'mine.txt', mimeType: 'text/plain', buffer: Buffer.from('again') })
  await other.hasUploaded('jar 9.txt')
  assert.equal(await stored(), 'again')
  await other.checkAccessibility('a shared file')

  await post('/members/set', { path: '/trips', user: 'bob' })
  await other.page.goto(`${node.web}/search?kind=image`)
  await lists(['scan.tiff'], other)
  // The file was seen, and the folder was not.
  await other.page.getByRole('link', { name: 'Shared with me 1 new' }).waitFor()
  other.isContent()
})

test('a video that the browser cannot play shows a frame', async () => {
  await put('/old.avi', execFileSync('ffmpeg', '-loglevel error -f lavfi -i color=red:320x240:d=0.2 -f avi -'.split(' ')))
  await ana.page.goto(`${node.web}/photos`)
  await ana.clicks('old.avi')
  await hasWidth('dialog img', 320)
})

test('the page complained of nothing', () => ana.isContent())
