// API calls for the IAM users, groups and policies of the signed-in user's account, with the parameters and answers of AWS.
import { t } from '../words/words'
import { ApiError, exchange } from './http'
import type { CreatedKey } from './types'
import { membersOf, textOf, textsOf } from './xml'

/** Something that has policies. */
export interface Identity {
  kind: 'User' | 'Group' | 'Role'
  name: string
}

export interface Listed {
  name: string
  created: string
}

/** A managed policy, which can be attached to many. */
export interface Policy {
  name: string
  arn: string
}

export interface OwnPolicy extends Policy {
  version: string
  attachments: number
}

export interface InlinePolicy {
  name: string
  document: string
}

export interface Key {
  id: string
  enabled: boolean
  created: string
}

/** Limit of the versions of a managed policy, as in AWS. */
const VERSIONS_MAX = 5
export const builtIn: Policy[] = ['AmazonS3ReadOnlyAccess', 'AmazonS3FullAccess'].map((name) => ({ name, arn: `arn:aws:iam::aws:policy/${name}` }))

type Parameters = Record<string, string>
const ask = (Action: string, parameters: Parameters) => exchange('POST', '/account/iam', new URLSearchParams({ Action, ...parameters }))
const naming = ({ kind, name }: Identity) => ({ [`${kind}Name`]: name })

/** Returns the items of all pages. */
async function items(action: string, parameters: Parameters = {}): Promise<string[]> {
  const found: string[] = []
  let Marker = ''
  do {
    const page = await ask(action, { ...parameters, MaxItems: '1000', ...(Marker && { Marker }) })
    found.push(...membersOf(page))
    Marker = textOf(page, 'Marker')
  } while (Marker)
  return found
}

export const list = async (kind: Identity['kind']): Promise<Listed[]> =>
  (await items(`List${kind}s`)).map((item) => ({ name: textOf(item, `${kind}Name`), created: textOf(item, 'CreateDate') }))
export const create = (who: Identity) => ask(`Create${who.kind}`, naming(who))

/** Returns the groups of a user, or the users of a group. */
export async function memberships(who: Identity): Promise<string[]> {
  const [action, name] = who.kind === 'User' ? ['ListGroupsForUser', 'GroupName'] : ['GetGroup', 'UserName']
  return (await items(action, naming(who))).map((item) => textOf(item, name))
}

const membership = ({ kind, name }: Identity, other: string) => (kind === 'User' ? { UserName: name, GroupName: other } : { UserName: other, GroupName: name })
export const join = (who: Identity, other: string) => ask('AddUserToGroup', membership(who, other))
export const leave = (who: Identity, other: string) => ask('RemoveUserFromGroup', membership(who, other))

export const attached = async (who: Identity): Promise<Policy[]> =>
  (await items(`ListAttached${who.kind}Policies`, naming(who))).map((item) => ({ name: textOf(item, 'PolicyName'), arn: textOf(item, 'PolicyArn') }))
export const attach = (who: Identity, PolicyArn: string) => ask(`Attach${who.kind}Policy`, { ...naming(who), PolicyArn })
export const detach = (who: Identity, PolicyArn: string) => ask(`Detach${who.kind}Policy`, { ...naming(who), PolicyArn })

export async function inlinePolicies(who: Identity): Promise<InlinePolicy[]> {
  const names = textsOf(await ask(`List${who.kind}Policies`, naming(who)), 'member')
  const read = async (name: string) => textOf(await ask(`Get${who.kind}Policy`, { ...naming(who), PolicyName: name }), 'PolicyDocument')
  return Promise.all(names.map(async (name) => ({ name, document: decodeURIComponent(await read(name)) })))
}

export const putInline = (who: Identity, { name, document }: InlinePolicy) => ask(`Put${who.kind}Policy`, { ...naming(who), PolicyName: name, PolicyDocument: document })
export const deleteInline = (who: Identity, PolicyName: string) => ask(`Delete${who.kind}Policy`, { ...naming(who), PolicyName })

export const keys = async (UserName: string): Promise<Key[]> =>
  (await items('ListAccessKeys', { UserName })).map((item) => ({ id: textOf(item, 'AccessKeyId'), enabled: textOf(item, 'Status') === 'Active', created: textOf(item, 'CreateDate') }))
export const enableKey = (AccessKeyId: string, enabled: boolean) => ask('UpdateAccessKey', { AccessKeyId, Status: enabled ? 'Active' : 'Inactive' })
export const deleteKey = (AccessKeyId: string) => ask('DeleteAccessKey', { AccessKeyId })

export async function createKey(UserName: string): Promise<CreatedKey> {
  const answer = await ask('CreateAccessKey', { UserName })
  return { access_key: textOf(answer, 'AccessKeyId'), secret_key: textOf(answer, 'SecretAccessKey') }
}

/** Deletes a user or a group, and first all that would prevent it. After a failure, it can be repeated. */
export async function remove(who: Identity): Promise<void> {
  if (who.kind === 'User') for (const { id } of await keys(who.name)) await deleteKey(id)
  for (const other of await memberships(who)) await leave(who, other)
  for (const { arn } of await attached(who)) await detach(who, arn)
  for (const { name } of await inlinePolicies(who)) await deleteInline(who, name)
  await ask(`Delete${who.kind}`, naming(who))
}

export const policies = async (): Promise<OwnPolicy[]> =>
  (await items('ListPolicies', { Scope: 'Local' })).map((item) => ({
    name: textOf(item, 'PolicyName'),
    arn: textOf(item, 'Arn'),
    version: textOf(item, 'DefaultVersionId'),
    attachments: Number(textOf(item, 'AttachmentCount')),
  }))
export const createPolicy = ({ name, document }: InlinePolicy) => ask('CreatePolicy', { PolicyName: name, PolicyDocument: document })
export const documentOf = async ({ arn, version }: OwnPolicy) =>
  decodeURIComponent(textOf(await ask('GetPolicyVersion', { PolicyArn: arn, VersionId: version }), 'Document'))

/** Returns the versions that are not in use, oldest first. */
const unusedVersions = async (PolicyArn: string) =>
  (await items('ListPolicyVersions', { PolicyArn })).filter((item) => textOf(item, 'IsDefaultVersion') !== 'true').map((item) => textOf(item, 'VersionId'))

/** Makes the document the version in use. If there is no room for it, the oldest version goes. */
export async function changePolicy({ arn: PolicyArn }: Policy, PolicyDocument: string): Promise<void> {
  const unused = await unusedVersions(PolicyArn)
  if (unused[0] && unused.length + 1 >= VERSIONS_MAX) await ask('DeletePolicyVersion', { PolicyArn, VersionId: unused[0] })
  await ask('CreatePolicyVersion', { PolicyArn, PolicyDocument, SetAsDefault: 'true' })
}

/**
 * Deletes a policy, after it was detached from all who have it. No call lists those, so each one is asked. It is refused if
 * more have it than the user was told.
 */
export async function removePolicy({ arn: PolicyArn, attachments }: OwnPolicy): Promise<void> {
  let left = Number(textOf(await ask('GetPolicy', { PolicyArn }), 'AttachmentCount'))
  if (left > attachments) throw new ApiError(409, 'conflict', t('changed_meanwhile'))
  for (const kind of ['Group', 'Role', 'User'] as const) {
    for (const { name } of left > 0 ? await list(kind) : []) {
      if (left === 0 || !(await attached({ kind, name })).some(({ arn }) => arn === PolicyArn)) continue
      await detach({ kind, name }, PolicyArn)
      left--
    }
  }
  for (const VersionId of await unusedVersions(PolicyArn)) await ask('DeletePolicyVersion', { PolicyArn, VersionId })
  await ask('DeletePolicy', { PolicyArn })
}
