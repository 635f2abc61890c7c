// Tests the previews of all supported kinds of files, opened one after the other with the arrow keys.
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { measured } from './picture.mjs'
import { stage } from './stage.mjs'

let node, browser, ana
stage((set) => ({ node, browser, ana } = set))

const give = (...files) => ana.page.setInputFiles('input[data-role=files]', files)
const shows = (ask) => ana.page.waitForFunction(ask)

/**
 * Leaves a PDF by the button Next, which nothing may cover. The click is made in the page: while the viewer's process
 * starts, Chromium on a busy machine loses some of the mouse's events for the page around it.
 */
async function stepPastThePaper() {
  const next = ana.page.locator('dialog').getByRole('button', { name: 'Next', exact: true })
  await next.hover()
  await next.evaluate((button) => (button.focus(), button.click()))
}

/** A PNG with one red pixel. */
const image = Buffer.from('iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAYAAAAfFcSJAAAADUlEQVR42mP8z8BQDwAEhQGAhKmMIQAAAABJRU5ErkJggg==', 'base64')

/** A WAV file with a tenth of a second of silence. */
function sound() {
  const [rate, samples] = [8000, 800]
  const wave = Buffer.alloc(44 + samples, 128)
  wave.write('RIFF', 0)
  wave.writeUInt32LE(36 + samples, 4)
  wave.write('WAVEfmt ', 8)
  wave.writeUInt32LE(16, 16)
  // PCM, one channel, eight bits.
  wave.writeUInt16LE(1, 20)
  wave.writeUInt16LE(1, 22)
  wave.writeUInt32LE(rate, 24)
  wave.writeUInt32LE(rate, 28)
  wave.writeUInt16LE(1, 32)
  wave.writeUInt16LE(8, 34)
  wave.write('data', 36)
  wave.writeUInt32LE(samples, 40)
  return wave
}

/** A PDF with one red page. */
function paper() {
  const drawing = '1 0 0 rg 0 0 300 200 re f'
  const objects = [
    '<< /Type /Catalog /Pages 2 0 R >>',
    '<< /Type /Pages /Kids [3 0 R] /Count 1 >>',
    '<< /Type /Page /Parent 2 0 R /MediaBox [0 0 300 200] /Contents 4 0 R >>',
    `<< /Length ${drawing.length} >>\nstream\n${drawing}\nendstream`,
  ]
  let text = '%PDF-1.4\n'
  const places = objects.map((object, index) => {
    const place = text.length
    text += `${index + 1} 0 obj\n${object}\nendobj\n`
    return `${String(place).padStart(10, '0')} 00000 n \n`
  })
  const table = `xref\n0 ${objects.length + 1}\n0000000000 65535 f \n${places.join('')}`
  return Buffer.from(`${text}${table}trailer << /Size ${objects.length + 1} /Root 1 0 R >>\nstartxref\n${text.length}\n%%EOF`)
}

/** A video with half a second of colours, recorded by the browser itself. */
async function film() {
  const bytes = await ana.page.evaluate(async () => {
    const canvas = document.createElement('canvas')
    canvas.width = canvas.height = 64
    document.body.append(canvas)
    const recorder = new MediaRecorder(canvas.captureStream(20), { mimeType: 'video/webm' })
    const parts = []
    recorder.ondataavailable = (event) => parts.push(event.data)
    const stopped = new Promise((resolve) => (recorder.onstop = resolve))
    recorder.start()
    for (let frame = 0; frame < 10; frame++) {
      const pen = canvas.getContext('2d')
      pen.fillStyle = `hsl(${frame * 36} 80% 50%)`
      pen.fillRect(0, 0, 64, 64)
      await new Promise((resolve) => setTimeout(resolve, 50))
    }
    recorder.stop()
    await stopped
    canvas.remove()
    return [...new Uint8Array(await new Blob(parts).arrayBuffer())]
  })
  return Buffer.from(bytes)
}

test('an image, a film, a sound, a paper and a letter', async () => {
  await give(
    { name: '1.png', mimeType: 'image/png', buffer: image },
    { name: '2.webm', mimeType: 'video/webm', buffer: await film() },
    { name: '3.wav', mimeType: 'audio/wav', buffer: sound() },
    { name: '4.pdf', mimeType: 'application/pdf', buffer: paper() },
    { name: '5.txt', mimeType: 'text/plain', buffer: Buffer.from('dear reader') },
  )
  for (const name of ['1.png', '2.webm', '3.wav', '4.pdf', '5.txt']) await ana.sees(name)
  const next = () => ana.page.keyboard.press('ArrowRight')

  await ana.row('1.png').getByText('1.png').click()
  await shows(() => document.querySelector('dialog img')?.naturalWidth === 1)
  await next()
  await shows(() => document.querySelector('dialog video')?.videoWidth === 64)
  await next()
  await shows(() => document.querySelector('dialog audio')?.duration > 0)
  await next()
  const viewer = ana.page.locator('dialog iframe')
  const isRed = async () => (await measured(ana.page, await viewer.screenshot())).red > 0.05
  // The viewer runs in another process, so wait until it has drawn the page.
  for (let tries = 0; !(await isRed()); tries++) {
    assert.ok(tries < 500, 'the PDF is not shown')
    await ana.page.waitForTimeout(100)
  }
  await stepPastThePaper()
  assert.equal(await ana.page.textContent('dialog pre'), 'dear reader')
  await ana.page.keyboard.press('Escape')
})

test('Markdown as it is meant to be read, and no HTML of it', async () => {
  const text = '# Clay\n\nRead **this** at <https://clay.example>, [not that](javascript:alert(1)):\n\n- [x] dry\n\n| a | b |\n| - | - |\n| 1 | 2 |\n\n<img src=x>\n\n![a jar](https://clay.example/jar.png)\n'
  await give({ name: 'README.md', mimeType: 'text/markdown', buffer: Buffer.from(text) })
  await ana.sees('README.md')
  await ana.row('README.md').getByText('README.md').click()
  const page = ana.page.locator('dialog article')
  assert.equal(await page.locator('h3').textContent(), 'Clay')
  assert.deepEqual(await page.locator('strong, li, td').allTextContents(), ['this', '☑ dry', '1', '2'])
  assert.deepEqual(await page.locator('a').evaluateAll((links) => links.map((link) => link.href)), ['https://clay.example/'])
  assert.equal(await page.locator('img').count(), 0)
  await ana.checkAccessibility('Markdown')
  await ana.page.keyboard.press('Escape')
})

test('what the browser cannot show says so, and old Korean text is readable', async () => {
  await give(
    { name: '6.heic', mimeType: 'image/heic', buffer: Buffer.from('no picture') },
    { name: '7.mp4', mimeType: 'video/mp4', buffer: Buffer.from('no film') },
    { name: '8.txt', mimeType: 'text/plain', buffer: Buffer.from('bfcbb1e2208c63', 'hex') },
    { name: '9\u202egpj.exe', mimeType: 'application/octet-stream', buffer: Buffer.from('x') },
  )
  for (const name of ['6.heic', '7.mp4', '8.txt', '9\ufffdgpj.exe']) await ana.sees(name)
  await ana.row('6.heic').getByText('6.heic').click()
  for (const [name, why] of [['6.heic', 'the server could not convert it'], ['7.mp4', 'this browser cannot show the file']]) {
    await ana.page.locator('dialog', { hasText: name }).getByText(why).waitFor()
    await ana.page.keyboard.press('ArrowRight')
  }
  assert.equal(await ana.page.textContent('dialog pre'), '옹기 똠')
  await ana.page.keyboard.press('Escape')
})

test('a preview fills the window, has an address, and Back closes it', async () => {
  const { page } = ana
  await ana.row('4.pdf').getByText('4.pdf').click()
  await page.waitForSelector('dialog iframe')
  assert.deepEqual(await page.locator('dialog').boundingBox(), { x: 0, y: 0, ...page.viewportSize() })
  await stepPastThePaper()
  await page.waitForURL('**/drive?preview=/5.txt')
  await page.goBack()
  await page.waitForSelector('dialog', { state: 'detached' })
  assert.equal(await ana.row('4.pdf').getAttribute('aria-selected'), 'true')

  await page.goto(`${node.web}/drive?preview=/5.txt`)
  for (const [action, title] of [['Share', 'Share “5.txt”'], ['Versions', 'Versions of “5.txt”']]) {
    await page.getByText('dear reader').waitFor()
    await ana.clicks(action)
    await page.getByRole('heading', { name: title }).waitFor()
    await page.keyboard.press('Escape')
  }
  await ana.clicks('Edit')
  await page.getByLabel('Text of the file').fill('dear writer')
  await ana.clicks('Save')
  await page.waitForSelector('dialog pre:text-is("dear writer")')
  await ana.clicks('Close')
  assert.equal(page.url(), `${node.web}/drive`)
})

test('CSV is a table, however it was saved', async () => {
  const tables = {
    'a.csv': '\ufeffPrices\r\n\r\nname;price\r\n"jar; ""big""\nand round";1,5\r\nlid;2,5\r\n',
    'b.csv': `sep=|\n${'1|2\n'.repeat(1500)}`,
  }
  await give(...Object.entries(tables).map(([name, text]) => ({ name, mimeType: 'application/vnd.ms-excel', buffer: Buffer.from(text) })))
  await ana.hasUploaded('b.csv')
  await ana.row('a.csv').getByText('a.csv').click()
  await ana.page.waitForSelector('dialog table')
  assert.deepEqual(await ana.page.locator('dialog td div').allTextContents(), ['name', 'price', 'jar; "big"\nand round', '1,5', 'lid', '2,5'])
  await ana.checkAccessibility('a table')
  await ana.page.keyboard.press('ArrowRight')
  await ana.page.waitForSelector('text=Only the beginning of the file is shown.')
  assert.deepEqual([await ana.page.locator('dialog th').allTextContents(), await ana.page.locator('dialog tr').count()], [['1', '2'], 1000])
  await ana.clicks('Close')
})

test('text is known by its contents, and mail and HTML are shown as the search reads them', async () => {
  const { page } = ana
  const files = {
    NOTES: Buffer.from('INFORMAÇÕES', 'latin1'),
    'a.eml': Buffer.from('Subject: =?utf-8?B?6rCA66eI?=\n\nkiln'),
    'b.html': Buffer.from('<p>ja<b>r</b>'),
    'c.bin': Buffer.from([0, 0, 1, 2]),
  }
  await give(...Object.entries(files).map(([name, buffer]) => ({ name, mimeType: 'application/octet-stream', buffer })))
  for (const name of Object.keys(files)) await ana.hasUploaded(name)
  for (const [name, shown] of [['NOTES', 'INFORMAÇÕES'], ['a.eml', 'Subject: 가마'], ['c.bin', 'There is no preview'], ['b.html', '<p>ja<b>r']]) {
    await page.goto(`${node.web}/drive?preview=/${name}`)
    await page.locator('dialog').getByText(shown).waitFor()
  }
  await ana.clicks('Show without tags')
  await page.waitForSelector('dialog pre:text-is("jar")')
  await ana.clicks('Close')
})

/** Opens the editor for a new file with these bytes. Returns how to save it with more text, which returns its bytes. */
async function edit(name, hex) {
  const { page } = ana
  await give({ name, mimeType: 'text/plain', buffer: Buffer.from(hex, 'hex') })
  await ana.hasUploaded(name)
  await page.goto(`${node.web}/drive?preview=/${name}`)
  await page.waitForSelector('dialog pre')
  await ana.clicks('Edit')
  const area = page.getByLabel('Text of the file')
  await area.waitFor()
  async function saveWith(more) {
    await area.fill((await area.inputValue()) + more)
    await ana.clicks('Save')
    await area.waitFor({ state: 'detached' })
    await ana.clicks('Close')
    return (await (await page.request.get(`${node.web}/files/download?path=/${name}`)).body()).toString('hex')
  }
  return { area, saveWith }
}

test('a guessed encoding is edited only when it is confirmed, and stays if it has the characters', async () => {
  const utf8 = (text) => Buffer.from(text).toString('hex')
  for (const [name, hex, text, more, saved] of [
    ['gbk.txt', 'c4e3bac3a3accac0bde7', '你好，世界', '好', 'c4e3bac3a3accac0bde7bac3'],
    ['big5.txt', 'a741a66ea141a540acc9', '你好，世界', '十', 'a741a66ea141a540acc9a451'],
    ['sjis.txt', '82b182f182c982bf82cd', 'こんにちは', '옹', utf8('こんにちは옹')],
  ]) {
    const { area, saveWith } = await edit(name, hex)
    assert.deepEqual([await area.inputValue(), await area.isEditable()], [text, false])
    await ana.clicks('The text is right')
    assert.equal(await saveWith(more), saved)
  }
  await ana.page.waitForSelector('text=“sjis.txt” was saved as UTF-8.')
})

test('a link and a bucket read a text as the drive does', async () => {
  const text = '옹기는 숨을 쉬는 그릇입니다'
  const content = Buffer.from('bfcbb1e2b4c220bcfbc0bb20bdacb4c220b1d7b8a9c0d4b4cfb4d9', 'hex')
  await ana.asks(node, 'POST', '/files/upload?path=/old/cp949.txt', content)
  const { url } = await ana.asks(node, 'POST', '/links/create', { path: '/old', role: 'view' })
  const visitor = await browser.person()
  await visitor.page.goto(url)
  await visitor.row('cp949.txt').locator('.label').click()
  await visitor.page.getByText(text).waitFor()
  visitor.isContent()
  await visitor.context.close()

  await ana.page.goto(`${node.web}/buckets/ana--drive?folder=old/`)
  await ana.row('cp949.txt').locator('.label').click()
  await ana.clicks('Preview')
  await ana.page.getByText(text).waitFor()
  await ana.page.goto(`${node.web}/drive`)
})

test('a save keeps the byte order mark and each line end, and damaged text needs another encoding', async () => {
  assert.equal(await (await edit('utf16.txt', 'fffe61000d00')).saveWith('b\n'), 'fffe61000d0062000d00')
  assert.equal(await (await edit('mixed.txt', 'efbbbf610d0a620a630d0a')).saveWith('d\n'), 'efbbbf610d0a620a630d0a640d0a')
  const { area, saveWith } = await edit('damaged.txt', 'efbbbfe9')
  assert.deepEqual([await area.isEditable(), await ana.page.getByText('The text is right').count()], [false, 0])
  await ana.page.getByLabel('Encoding').last().selectOption('windows-1252')
  await ana.clicks('The text is right')
  assert.equal(await saveWith('€'), 'efbbbfe980')
})

test('text is edited in place, but not over the change of somebody else', async () => {
  const { page } = ana
  const stored = async (name) => (await page.request.get(`${node.web}/files/download?path=/${encodeURIComponent(name)}`)).text()
  const write = async (text) => {
    await ana.row('0.txt').click({ button: 'right' })
    await page.getByRole('menuitem', { name: 'Edit' }).click()
    await page.getByLabel('Text of the file').fill(text)
  }
  await give({ name: '0.txt', mimeType: 'text/plain', buffer: Buffer.from('one\r\n') })
  await write('one\ntwo\n')
  await ana.checkAccessibility('the editor')
  await page.keyboard.press('Control+s')
  await page.waitForSelector('text=“0.txt” was saved.')
  assert.equal(await stored('0.txt'), 'one\r\ntwo\r\n')

  await write('mine')
  const { csrf } = await (await page.request.get(`${node.web}/console/session`)).json()
  await page.request.post(`${node.web}/files/upload?uploadType=media&mode=overwrite&path=/0.txt`, { data: 'theirs', headers: { 'X-Onggi-CSRF': csrf } })
  await page.keyboard.press('Escape')
  await page.waitForSelector('text=Discard your changes?')
  await ana.clicks('Cancel')
  await ana.clicks('Save')
  await ana.clicks('Save as a copy')
  const [, copy] = /“(.*)”/.exec(await page.getByText(/conflicted copy.* was saved/).textContent())
  assert.deepEqual([await stored('0.txt'), await stored(copy)], ['theirs', 'mine'])

  await write('not saved')
  const cookies = await page.context().cookies()
  await page.context().clearCookies()
  const asked = page.waitForResponse('**/console/session')
  await ana.clicks('Save')
  await asked
  await page.waitForSelector('text=You were signed out')
  await page.context().addCookies(cookies)
  await ana.clicks('Save')
  await page.waitForSelector('[aria-label="Text of the file"]', { state: 'detached' })
  assert.equal(await stored('0.txt'), 'not saved')
})

test('the page complained of nothing', () => ana.isContent())
