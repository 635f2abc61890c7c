// Tests a MinIO user on the page: they sign in with their key, and find their buckets and nothing else.
import assert from 'node:assert/strict'
import { after, before, test } from 'node:test'
import { Node, rootPassword } from './node.mjs'
import { Browser } from './person.mjs'

let node, browser
before(async () => {
  browser = await Browser.start()
  node = await Node.start({ asMinio: true })
})
after(async () => {
  await browser?.end()
  await node?.end()
})

test('a MinIO user sees the buckets that their policy allows, and uploads a file', async () => {
  const { request } = (await browser.person()).context
  const { csrf } = await (await request.post(`${node.web}/console/session`, { data: { user: 'root', password: rootPassword } })).json()
  const post = async (path, body) => {
    const response = await request.post(node.web + path, { ...body, headers: { 'X-Onggi-CSRF': csrf } })
    assert.equal(response.status(), 200, await response.text())
    return response.text()
  }
  const iam = (Action, fields) => post('/account/iam', { form: { Action, Version: '2010-05-08', ...fields } })
  for (const name of ['jars', 'ledgers']) await post('/account/buckets', { data: { name } })
  await iam('CreateUser', { UserName: 'new' })
  const key = await iam('CreateAccessKey', { UserName: 'new' })
  const [name, password] = ['AccessKeyId', 'SecretAccessKey'].map((field) => new RegExp(`<${field}>([^<]+)`).exec(key)[1])
  // A MinIO user is an IAM user who has the name of their key.
  await iam('UpdateUser', { UserName: 'new', NewUserName: name })

  const ann = await browser.person()
  await ann.page.goto(`${node.web}/drive`)
  await ann.enter({ name, password }, 'text=do not let you list any bucket')
  assert.deepEqual(await ann.page.locator('nav a').allInnerTexts(), ['Buckets'])
  await ann.checkAccessibility('a MinIO user without buckets')

  const Statement = [{ Effect: 'Allow', Action: 's3:*', Resource: ['arn:aws:s3:::jars', 'arn:aws:s3:::jars/*'] }]
  await iam('PutUserPolicy', { UserName: name, PolicyName: 'jars', PolicyDocument: JSON.stringify({ Version: '2012-10-17', Statement }) })
  await ann.page.reload()
  await ann.page.getByRole('link', { name: 'jars' }).waitFor()
  assert.equal(await ann.page.getByText('ledgers').count(), 0)
  await ann.page.getByRole('link', { name: 'jars' }).click()
  await ann.page.setInputFiles('[data-role=files]', { name: 'glaze.txt', mimeType: 'text/plain', buffer: Buffer.from('ash') })
  await ann.row('glaze.txt').waitFor()
})
