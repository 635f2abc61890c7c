// Tests that a page does not delete or overwrite unseen what another client has changed since the page was opened.
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { stage } from './stage.mjs'

const CHANGED = 'text=This was changed elsewhere meanwhile.'
let node, ana
stage((set) => ({ node, ana } = set))

const open = (path) => ana.page.goto(node.web + path)
const create = (name, versioning = false) => ana.asks(node, 'POST', '/account/buckets', { name, versioning })
const put = (bucket, key, text) => ana.asks(node, 'POST', `/account/buckets/${bucket}/upload?key=${key}&if_exists=replace`, text)
const get = async (path) => (await ana.page.request.get(`${node.web}/account/buckets/${path}`)).text()
const setVersioning = (bucket, status) =>
  ana.asks(node, 'PUT', `/account/buckets/${bucket}/settings/versioning`, `<VersioningConfiguration><Status>${status}</Status></VersioningConfiguration>`)

async function iam(Action, fields) {
  const { csrf } = await ana.asks(node, 'GET', '/console/session')
  const answer = await ana.page.request.post(`${node.web}/account/iam`, { form: { Action, ...fields }, headers: { 'X-Onggi-CSRF': csrf } })
  assert.ok(answer.ok(), await answer.text())
  return answer.text()
}

test('a bucket goes without a question only while it is empty', async () => {
  const { page } = ana
  const purge = ana.card('Delete this bucket').getByRole('button')
  const createAndOpenSettings = async (name) => {
    await create(name)
    await open(`/buckets/${name}`)
    await ana.clicks('Settings')
    await page.waitForSelector('text=The bucket is empty.')
  }
  await createAndOpenSettings('unused')
  await purge.click()
  await page.waitForSelector('text=The bucket unused was deleted.')

  await createAndOpenSettings('late')
  await put('late', 'a.txt', 'new')
  await purge.click()
  await page.waitForSelector('text=1 object and its versions')
  assert.equal(await get('late/object?key=a.txt'), 'new')
  assert.ok(await purge.isDisabled())
  await page.getByLabel('To confirm, type the name of the bucket').fill('late')
  await purge.click()
  await page.waitForSelector('text=The bucket late was deleted.')
})

test('the page asks before it deletes an object, once versioning is suspended', async () => {
  await create('paused', true)
  await put('paused', 'a.txt', 'kept')
  await open('/buckets/paused')
  await ana.page.waitForSelector('text=Show deleted')
  await ana.select('a.txt')
  await setVersioning('paused', 'Suspended')
  await ana.presses('Delete')
  await ana.page.waitForSelector('dialog >> text=gone for good')
  assert.equal(await get('paused/object?key=a.txt'), 'kept')
})

test('deleting an old version spares a new object that has taken over its id', async () => {
  const { page } = ana
  await create('reused')
  await put('reused', 'a.txt', 'first')
  await setVersioning('reused', 'Enabled')
  await put('reused', 'a.txt', 'second')
  await open('/buckets/reused')
  await page.getByText('a.txt', { exact: true }).click()
  await page.locator('dialog li[data-version=null]').getByLabel('Delete forever').click()
  await setVersioning('reused', 'Suspended')
  await put('reused', 'a.txt', 'third')
  await ana.clicks('Delete forever')
  await page.waitForSelector(CHANGED)
  assert.equal(await get('reused/object?key=a.txt'), 'third')
})

test('a card does not save over a newer setting', async () => {
  await create('guarded')
  await open('/buckets/guarded')
  await ana.clicks('Settings')
  const card = ana.card('Public and team access')
  await card.getByLabel('Let anybody read the files').check()
  const Statement = [{ Effect: 'Deny', Principal: '*', Action: 's3:DeleteObject', Resource: 'arn:aws:s3:::guarded/*' }]
  await ana.asks(node, 'PUT', '/account/buckets/guarded/settings/policy', { Statement })
  await card.getByRole('button', { name: 'Save', exact: true }).click()
  await ana.page.waitForSelector(CHANGED)
  assert.deepEqual(JSON.parse(await get('guarded/settings/policy')), { Statement })
})

test('a policy that was shown as unused is not detached from anybody', async () => {
  const PolicyDocument = JSON.stringify({ Version: '2012-10-17', Statement: [{ Effect: 'Deny', Action: 's3:DeleteObject', Resource: '*' }] })
  const [, PolicyArn] = /<Arn>([^<]+)/.exec(await iam('CreatePolicy', { PolicyName: 'keep', PolicyDocument }))
  await iam('CreateUser', { UserName: 'app' })
  await open('/access')
  await ana.clicks('Delete keep')
  await ana.page.waitForSelector('dialog >> text=It is not attached to anybody.')
  await iam('AttachUserPolicy', { UserName: 'app', PolicyArn })
  await ana.clicks('Delete')
  await ana.page.waitForSelector(CHANGED)
  assert.match(await iam('ListAttachedUserPolicies', { UserName: 'app' }), /<PolicyName>keep</)
})
