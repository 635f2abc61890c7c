// Tests the tabs Cluster and Requests: an admin drains and removes a disk, adds a machine, loses it, and watches requests.
import assert from 'node:assert/strict'
import { after, test } from 'node:test'
import { Node, rootPassword } from './node.mjs'
import { s3 } from './s3.mjs'
import { stage } from './stage.mjs'

let node, ana, root, page, second
stage(
  async (set) => {
    ;({ node, ana } = set)
    root = await set.browser.person()
    page = root.page
    await root.signIn(node, { name: 'root', password: rootPassword })
  },
  // The second machine stays empty, so that the first one serves the page without it.
  { disks: 4, settings: ['storage.ssd_dirs=/', 'cluster.mirror_after=1h'] },
)
after(() => second?.end())
const total = (name, figure) => page.locator('dl div', { hasText: name }).getByText(figure, { exact: true }).waitFor()

test('requests are traced as they happen, and the failed ones are kept', async () => {
  const { s3: endpoint } = await (await ana.page.request.get(`${node.web}/account`)).json()
  const refuse = async (path) => assert.equal(await s3(endpoint, ['nobody', 'nothing'], 'GET', path), 403)
  const row = (text) => page.locator('main li', { hasText: text })
  await refuse('/ana--drive/earlier.txt')
  await page.goto(`${node.web}/server/requests`)
  await row('/ana--drive/earlier.txt').getByText('InvalidAccessKeyId').waitFor()

  await Promise.all([page.waitForResponse(/requests\?after=/), root.clicks('Live')])
  await ana.page.request.get(`${node.web}/account/sessions`)
  await refuse('/ana--drive/now.txt')
  await row('now.txt').click()
  await row('/account/sessions').getByText('ana', { exact: true }).waitFor()
  assert.equal(await row('earlier.txt').count(), 0)
  await root.checkAccessibility('requests')
  await page.getByLabel('Errors only').check()
  await row('/account/sessions').waitFor({ state: 'detached' })

  await root.clicks('Pause')
  await page.waitForTimeout(300)
  await refuse('/ana--drive/paused.txt')
  await page.waitForTimeout(1500)
  assert.equal(await row('paused.txt').count(), 0)
  await root.clicks('Resume')
  await row('paused.txt').waitFor()
})

test('a disk is drained, taken back, drained and removed', async () => {
  const answer = async (button, action) => {
    await root.clicks(button)
    await root.clicks(action)
    await page.waitForSelector('dialog', { state: 'detached' })
  }
  await page.click('nav >> text=Cluster')
  await page.waitForSelector('text=Survives the loss of 1 disk.')
  await page.getByRole('meter', { name: 'Disk 4' }).waitFor()
  await total('Disks working', '4 / 4')
  assert.equal(await page.getByText('SSD', { exact: true }).count(), 4)
  await root.checkAccessibility('the cluster')
  await root.clicks('Start a scrub')
  await answer('Drain Disk 4', 'Drain')
  await answer('Take back Disk 4', 'Take back')
  await answer('Drain Disk 4', 'Drain')
  await answer('Remove Disk 4', 'Remove')
  await page.getByText('Disk 4').waitFor({ state: 'detached' })
  await page.waitForSelector('text=found no damage')
})

test('a machine joins with the command of the page, and is missed when it dies', async () => {
  await root.clicks('Add a machine')
  await page.getByLabel('Its zone').fill('cellar')
  await root.clicks('Show the command')
  const [, token, address] = /^export ONGGI_JOIN_TOKEN=(\S+)\nonggi server --join (\S+)$/.exec(await page.textContent('dialog pre'))
  await root.checkAccessibility('a new machine')
  await root.clicks('Done')
  second = await Node.start({ joining: { address, token } })
  const card = page.locator('section', { hasText: 'zone cellar' })
  await card.getByRole('meter').waitFor()
  await card.getByText(/No scrub has ended yet|found no damage/).waitFor()
  assert.equal(await card.getByRole('link', { name: 'Start a scrub' }).getAttribute('href'), `${second.web}/server/cluster`)
  await total('Machines up', '2 / 2')
  await second.kill()
  await total('Disks working', '3 / 4')
  await page.waitForSelector('text=The sizes are those of 3 of 4 disks.')
  await card.getByText('This machine does not answer.').waitFor()
  await root.card('Alarms').getByText(/Urgent|Can wait/).first().waitFor()
})

test('while the server is away, the machines stay, and the page says so', async () => {
  await node.kill()
  await page.waitForSelector('text=The server does not respond. Try again in a moment. What you see may be outdated.')
  assert.equal(await page.getByRole('meter').count(), 3)
  root.isContent()
})
