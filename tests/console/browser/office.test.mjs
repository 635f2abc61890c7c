// Tests office files with a stand-in for the editor, which reads and saves as Collabora Online does.
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:http'
import { text } from 'node:stream/consumers'
import { test } from 'node:test'
import { stage } from './stage.mjs'

let node, ana, host, document
const editor = createServer(async (request, response) => {
  const { pathname, searchParams } = new URL(request.url, origin)
  if (pathname === '/hosting/discovery') return response.end(`<wopi-discovery><action name="edit" ext="odt" urlsrc="${origin}/edit?"/></wopi-discovery>`)
  const form = new URLSearchParams(await text(request))
  response.setHeader('Content-Type', 'text/html')
  if (pathname === '/edit') {
    const at = (rest) => `${searchParams.get('WOPISrc')}${rest}?access_token=${form.get('access_token')}`
    document = { at, info: await (await host.get(at(''))).json(), hours: Math.round((form.get('access_token_ttl') - Date.now()) / 3_600_000) }
    return response.end(`<form method="post" action="/save"><textarea name="text">${await (await host.get(at('/contents'))).text()}</textarea><button>Save</button></form>`)
  }
  const headers = { 'X-WOPI-Override': 'PUT', 'X-COOL-WOPI-Timestamp': document.info.LastModifiedTime }
  response.end(`Saved: ${(await host.post(document.at('/contents'), { headers, data: form.get('text') })).status()}`)
})
await once(editor.listen(0, '127.0.0.1').unref(), 'listening')
const origin = `http://127.0.0.1:${editor.address().port}`

stage(
  async (set) => {
    ;({ node, ana } = set)
    // It has no cookies.
    host = (await set.browser.person()).context.request
  },
  { settings: [`office.url=${origin}`] },
)

test('a document opens in the editor, and a save becomes a revision', async () => {
  const name = "'plan' &amp; more.odt"
  await ana.page.setInputFiles('input[data-role=files]', { name, mimeType: 'application/vnd.oasis.opendocument.text', buffer: Buffer.from('first') })
  await ana.select(name)
  const [tab] = await Promise.all([ana.context.waitForEvent('page'), ana.clicks('Open')])
  const frame = tab.frameLocator('iframe')
  assert.equal(await frame.locator('textarea').inputValue(), 'first')
  assert.deepEqual([await tab.title(), document.info.UserFriendlyName, document.hours], [name, 'ana', 10])
  await frame.locator('textarea').fill('second')
  await frame.getByText('Save').click()
  await frame.getByText('Saved: 200').waitFor()
  assert.equal(await (await ana.page.request.get(`${node.web}/files/download?path=/${encodeURIComponent(name)}`)).text(), 'second')

  const [again] = await Promise.all([ana.context.waitForEvent('page'), ana.row(name).getByText(name).click()])
  assert.equal(await again.frameLocator('iframe').locator('textarea').inputValue(), 'second')
  ana.isContent()
})
