// Tests IAM users, groups and policies: what is ticked on the page is what a key may do with S3.
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { s3 } from './s3.mjs'
import { stage } from './stage.mjs'

let node, ana, endpoint, key
stage((set) => ({ node, ana } = set))

/** Waits until the key gets this status, because changed rights take up to a second. */
async function gets(status, method, path) {
  for (let tries = 0; tries < 100 && (await s3(endpoint, key, method, path)) !== status; tries++) await ana.page.waitForTimeout(100)
  assert.equal(await s3(endpoint, key, method, path), status, `${method} ${path}`)
}

async function create(label, name) {
  await ana.page.getByLabel(label).fill(name)
  await ana.page.keyboard.press('Enter')
}

async function add(label, name, card) {
  await ana.page.getByLabel(label).selectOption({ label: name })
  await ana.page.locator('form', { hasText: label }).getByRole('button').click()
  await ana.card(card).locator('li', { hasText: name }).waitFor()
}

test('an IAM user may do what is ticked, and no more', async () => {
  const { page } = ana
  endpoint = (await (await page.request.get(`${node.web}/account`)).json()).s3
  await page.click('nav >> text=Access')
  await create('Name of a new IAM user', 'a b')
  await page.waitForSelector('text=Names have only the letters')
  await create('Name of a new IAM user', 'ci')
  await page.waitForSelector('h1:has-text("IAM user ci")')
  await ana.clicks('Create key')
  await page.waitForSelector('[role=status] code')
  key = await page.locator('[role=status] code').allTextContents()
  await gets(403, 'GET', '/ana--drive')

  await ana.clicks('Give rights')
  await ana.clicks('Save')
  await page.waitForSelector('text=Choose at least one bucket.')
  await page.click('dialog button:text-is("ana--drive")')
  await ana.checkAccessibility('rights')
  await ana.clicks('Save')
  await page.waitForSelector('text=reads ana--drive')
  await ana.checkAccessibility('an IAM user')
  await gets(200, 'GET', '/ana--drive')
  await gets(403, 'PUT', '/ana--drive/new.txt')

  await ana.clicks('Disable')
  await gets(403, 'GET', '/ana--drive')
  await ana.clicks('Enable')
  await gets(200, 'GET', '/ana--drive')
})

test('a policy reaches the members of a group, until it is deleted', async () => {
  const { page } = ana
  await ana.clicks('All users and groups')
  await ana.clicks('New policy')
  await page.getByLabel('Name (optional)').fill('uploads')
  await page.click('dialog >> text=Advanced')
  await page.getByLabel('Policy as JSON').fill('{')
  await ana.clicks('Save')
  await page.waitForSelector('dialog [role=alert]')
  await page.getByLabel('Policy as JSON').fill(JSON.stringify({ Statement: [{ Effect: 'Allow', Action: 's3:PutObject', Resource: 'arn:aws:s3:::ana--drive/a&b*' }] }))
  await ana.clicks('Save')
  await page.waitForSelector('dialog', { state: 'detached' })
  await create('Name of a new group', 'builders')
  await add('Or attach a policy', 'uploads', 'Rights')
  await add('Add an IAM user', 'ci', 'Members')
  await gets(403, 'PUT', '/ana--drive/new.txt')

  await ana.clicks('All users and groups')
  await ana.clicks('Edit uploads')
  assert.match(await page.getByLabel('Policy as JSON').inputValue(), /ana--drive\/a&b\*/)
  await ana.clicks('Discard the JSON and use ticks')
  await page.getByLabel('All buckets').check()
  await page.getByLabel('Read, write, delete, publish and lock').check()
  await ana.clicks('Save')
  await gets(200, 'PUT', '/ana--drive/new.txt')
  await page.waitForSelector('dialog', { state: 'detached' })
  await ana.checkAccessibility('users, groups and policies')

  await ana.clicks('Delete uploads')
  await page.waitForSelector('dialog >> text=It is first detached')
  await ana.clicks('Delete')
  await ana.card('Policies').getByText('None yet.').waitFor()
  await gets(403, 'PUT', '/ana--drive/new.txt')
})

test('a user goes with its key, its rights and its memberships', async () => {
  const { page } = ana
  await page.getByRole('link', { name: 'ci', exact: true }).click()
  await add('Or attach a policy', 'AmazonS3ReadOnlyAccess', 'Rights')
  await ana.clicks('Delete this user …')
  await ana.clicks('Delete')
  await ana.card('IAM users').getByText('None yet.').waitFor()
  await gets(403, 'GET', '/ana--drive')
  await page.goto(`${node.web}/access?user=ci`)
  await page.waitForSelector('text=“ci” does not exist.')
})

test('the keys of the user are here, too', async () => {
  const { page } = ana
  await page.click('nav >> text=Access')
  await ana.card('Access keys for S3').getByLabel('Description').fill('laptop')
  await ana.clicks('Create key')
  await page.waitForSelector('[role=status] code')
  key = await page.locator('[role=status] code').allTextContents()
  await gets(200, 'GET', '/ana--drive')
})

test('the page complained of nothing', () => ana.isContent())
