// Forms for the settings of a bucket: what people choose, and the S3 document for it.
// Invariant: a form shows only a document that it would write itself. People see all others as they are.
import type { Setting } from '../api/buckets'
import { element, text, textOf, textsOf } from '../api/xml'
import { isSame } from './limits'

export interface Form<T> {
  setting: Setting
  /** What a bucket has without this setting. */
  blank: T
  read: (document: string) => T
  /** Returns an empty text if the setting has to be removed. */
  write: (values: T, bucket: string) => string
}

/** Attributes of fields: for names that the browser must not correct, and for a positive number. */
export const asTyped = { autocomplete: 'off', autocapitalize: 'none', spellcheck: false } as const
export const asCount = { inputmode: 'numeric', pattern: '[1-9][0-9]*', autocomplete: 'off' } as const

/** Returns what was chosen, or `null` if the form cannot say it. */
export function chosenIn<T>({ blank, read, write }: Form<T>, document: string, bucket: string): T | null {
  if (isEmpty(document)) return { ...blank }
  const values = read(document)
  const again = write(values, bucket)
  return plain(again) === plain(document) || isSameJson(again, document) ? values : null
}

/** S3 returns some settings that were never made as an element without content. */
const isEmpty = (document: string) => /^(<\w+><\/\w+>)?$/.test(plain(document))

/** The document without what says nothing: declaration, namespace and white space between elements. */
const plain = (document: string) =>
  document
    .replace(/<\?.*?\?>|\s+xmlns="[^"]*"/g, '')
    .replace(/<(\w+)\s*\/>/g, '<$1></$1>')
    .replace(/>\s+</g, '><')
    .trim()

function isSameJson(one: string, other: string): boolean {
  try {
    return isSame(JSON.parse(one), JSON.parse(other))
  } catch {
    return false
  }
}

const arn = 'arn:aws:s3:'

export interface TeamAccess {
  name: string
  writes: boolean
}

const TEAM = 'arn:aws:iam:::team/'
const TEAM_READS = ['s3:GetBucketLocation', 's3:ListBucket', 's3:GetObject']
const TEAM_WRITES = [...TEAM_READS, 's3:PutObject', 's3:DeleteObject', 's3:AbortMultipartUpload', 's3:ListMultipartUploadParts']

function statementsIn(document: string): { Principal?: '*' | { AWS?: unknown }; Action?: string | string[] }[] {
  try {
    return [JSON.parse(document).Statement ?? []].flat()
  } catch {
    return []
  }
}

export const publicAccess: Form<{ files: boolean; names: boolean; teams: TeamAccess[] }> = {
  setting: 'policy',
  blank: { files: false, names: false, teams: [] },
  read: (document) => {
    const statements = statementsIn(document)
    const isOpen = (action: string) => statements.some(({ Principal, Action }) => Principal === '*' && Action === action)
    const teams = statements.flatMap(({ Principal, Action }) => {
      const named = typeof Principal === 'object' ? String(Principal.AWS) : ''
      return named.startsWith(TEAM) ? [{ name: named.slice(TEAM.length), writes: isSame(Action, TEAM_WRITES) }] : []
    })
    return { files: isOpen('s3:GetObject'), names: isOpen('s3:ListBucket'), teams }
  },
  write: ({ files, names, teams }, bucket) => {
    const [whole, objects] = [`${arn}::${bucket}`, `${arn}::${bucket}/*`]
    const allow = (Principal: unknown, Action: unknown, Resource: unknown) => ({ Effect: 'Allow', Principal, Action, Resource })
    const Statement = [
      ...(files ? [allow('*', 's3:GetObject', objects)] : []),
      ...(files && names ? [allow('*', 's3:ListBucket', whole)] : []),
      ...teams.map(({ name, writes }) => allow({ AWS: TEAM + name.trim() }, writes ? TEAM_WRITES : TEAM_READS, [whole, objects])),
    ]
    return Statement.length > 0 ? JSON.stringify({ Version: '2012-10-17', Statement }, null, 2) : ''
  },
}

export const versions: Form<{ kept: boolean }> = {
  setting: 'versioning',
  blank: { kept: false },
  read: (document) => ({ kept: textOf(document, 'Status') === 'Enabled' }),
  write: ({ kept }) => element('VersioningConfiguration', text('Status', kept ? 'Enabled' : 'Suspended')),
}

export const lock: Form<{ days: string; mode: string }> = {
  setting: 'object-lock',
  blank: { days: '', mode: 'COMPLIANCE' },
  read: (document) => ({ days: textOf(document, 'Days'), mode: textOf(document, 'Mode') || 'COMPLIANCE' }),
  write: ({ days, mode }) => {
    const rule = element('Rule', element('DefaultRetention', text('Mode', mode), text('Days', days)))
    return element('ObjectLockConfiguration', text('ObjectLockEnabled', 'Enabled'), days && rule)
  },
}

/** `key` is a named key; without one, the cluster's key is used. */
export const encryption: Form<{ on: boolean; key: string }> = {
  setting: 'encryption',
  blank: { on: false, key: '' },
  read: (document) => {
    const algorithm = textOf(document, 'SSEAlgorithm')
    return { on: algorithm !== '', key: algorithm === 'aws:kms' ? textOf(document, 'KMSMasterKeyID') || 'default' : '' }
  },
  write: ({ on, key }) => {
    const chosen = key.trim() ? [text('SSEAlgorithm', 'aws:kms'), text('KMSMasterKeyID', key.trim())] : [text('SSEAlgorithm', 'AES256')]
    const rule = element('Rule', element('ApplyServerSideEncryptionByDefault', ...chosen), text('BucketKeyEnabled', 'false'))
    return on ? element('ServerSideEncryptionConfiguration', rule) : ''
  },
}

/** The region is empty for a bucket of this cluster. */
export const copies: Form<{ bucket: string; region: string; existing: boolean }> = {
  setting: 'replication',
  blank: { bucket: '', region: '', existing: true },
  read: (document) => {
    const [, region = '', bucket = ''] = /^arn:aws:s3:([^:]*)::(.*)$/.exec(textOf(document, 'Bucket')) ?? []
    return { bucket, region, existing: document.includes('ExistingObjectReplication') }
  },
  write: ({ bucket, region, existing }) => {
    const on = text('Status', 'Enabled')
    const rule = [
      text('ID', 'copies'),
      text('Priority', '1'),
      element('Filter', text('Prefix', '')),
      on,
      ...(existing ? [element('ExistingObjectReplication', on)] : []),
      element('Destination', text('Bucket', `${arn}${region}::${bucket}`)),
      element('DeleteMarkerReplication', on),
    ]
    // S3 demands a role. Here, copies are made with the rights of the owner.
    return bucket ? element('ReplicationConfiguration', text('Role', 'arn:aws:iam::0:role/copies'), element('Rule', ...rule)) : ''
  },
}

const EVENTS = { created: 's3:ObjectCreated:*', removed: 's3:ObjectRemoved:*', expired: 's3:LifecycleExpiration:*' }
export const eventKinds = ['created', 'removed', 'expired'] as const

/** An ARN is taken as it is. */
const arnOf = (target: string) => (target.startsWith('arn:') ? target : `arn:minio:sqs::${target}${target.includes(':') ? '' : ':webhook'}`)

/** `target` is the name that an administrator gave to a webhook, or `NAME:KIND` for a broker. */
export const events: Form<{ id: string; target: string; prefix: string; suffix: string } & Record<keyof typeof EVENTS, boolean>> = {
  setting: 'notification',
  blank: { id: 'events', target: '', prefix: '', suffix: '', created: true, removed: false, expired: false },
  read: (document) => {
    const affix = (name: string) => textsOf(document, 'Value')[textsOf(document, 'Name').indexOf(name)] ?? ''
    const target = textOf(document, 'Queue').split(':').slice(4).join(':').replace(/:webhook$/, '')
    const has = (event: string) => textsOf(document, 'Event').includes(event)
    const kinds = { created: has(EVENTS.created), removed: has(EVENTS.removed), expired: has(EVENTS.expired) }
    return { id: textOf(document, 'Id'), target, prefix: affix('prefix'), suffix: affix('suffix'), ...kinds }
  },
  write: ({ id, target, prefix, suffix, ...kinds }) => {
    const affixes = Object.entries({ prefix, suffix }).filter(([, value]) => value)
    const filter = element('Filter', element('S3Key', ...affixes.map(([name, value]) => element('FilterRule', text('Name', name), text('Value', value)))))
    const chosen = eventKinds.filter((kind) => kinds[kind]).map((kind) => text('Event', EVENTS[kind]))
    const rule = [text('Id', id), text('Queue', arnOf(target.trim())), ...chosen, affixes.length > 0 ? filter : '']
    // S3 cannot delete this setting, only empty it.
    return element('NotificationConfiguration', target.trim() && chosen.length > 0 ? element('QueueConfiguration', ...rule) : '')
  },
}

/** Tags cannot contain commas. */
export const tags: Form<{ pairs: string }> = {
  setting: 'tagging',
  blank: { pairs: '' },
  read: (document) => ({ pairs: textsOf(document, 'Key').map((name, at) => `${name}=${textsOf(document, 'Value')[at] ?? ''}`).join(', ') }),
  write: ({ pairs }) => {
    const typed = pairs.split(',').filter((pair) => pair.trim()).map((pair) => pair.split('='))
    const all = typed.map(([name = '', ...value]) => element('Tag', text('Key', name.trim()), text('Value', value.join('=').trim())))
    return all.length > 0 ? element('Tagging', element('TagSet', ...all)) : ''
  },
}

export const website: Form<{ on: boolean; index: string; error: string }> = {
  setting: 'website',
  blank: { on: false, index: 'index.html', error: '' },
  read: (document) => ({ on: true, index: textOf(document, 'Suffix'), error: textOf(document, 'Key') }),
  write: ({ on, index, error }) =>
    on ? element('WebsiteConfiguration', element('IndexDocument', text('Suffix', index)), error && element('ErrorDocument', text('Key', error))) : '',
}
