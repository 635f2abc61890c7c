// Settings that are lists of rules, Lifecycle and CORS: what a rule does in words, and the form that changes it.
// Invariant: only what was changed in the form is written. Other rules, and what the form lacks, stay as they are.
import type { Setting } from '../api/buckets'
import { all, branch, find, leaf, parse, replaced, value, values, withValues, written, type XmlNode } from '../api/xmlTree'
import { bytes, t } from '../words/words'
import { isSame } from './limits'

export interface Rules<T> {
  setting: Setting
  /** The names of the document's element and of a rule's. */
  root: string
  item: string
  /** Returns what a new rule beside the `others` begins with. */
  fresh: (others: XmlNode[]) => XmlNode
  read: (rule: XmlNode) => T
  write: (rule: XmlNode, typed: T, isChanged: (...fields: (keyof T)[]) => boolean) => XmlNode
  /** Returns why the rule cannot be saved, or an empty text. */
  problem: (typed: T) => string
  describe: (rule: XmlNode) => { name: string; isOff: boolean; lines: string[] }
}

export const rulesIn = <T>({ item }: Rules<T>, document: string): XmlNode[] => all(parse(document), item)

export function edited<T>(kind: Rules<T>, rule: XmlNode, typed: T): XmlNode {
  const before = kind.read(rule)
  return kind.write(rule, typed, (...fields) => fields.some((field) => !isSame(before[field], typed[field])))
}

/**
 * Returns the document with `next` in the place of `old`. Without `old` it adds a rule, and without `next` it removes
 * one. Returns an empty text if no rule is left, and `null` if the document does not have `old` any more.
 */
export function withRule<T>(kind: Rules<T>, document: string, old?: XmlNode, next?: XmlNode): string | null {
  const rules = rulesIn(kind, document)
  const at = old ? rules.findIndex((rule) => written(rule) === written(old)) : rules.length
  if (at < 0) return null
  rules.splice(at, 1, ...(next ? [next] : []))
  return rules.length > 0 ? written(branch(kind.root, ...rules)) : ''
}

/** A transition. `date` stands for `days` if another tool has set it, and only noncurrent versions have `kept`. */
export interface Move {
  isNoncurrent: boolean
  days: string
  date: string
  kept: string
  storageClass: string
}

/** Days and counts are texts, which are empty for none. */
export interface LifecycleRule {
  id: string
  isEnabled: boolean
  prefix: string
  expiry: 'never' | 'days' | 'date' | 'markers'
  days: string
  date: string
  oldDays: string
  oldKept: string
  uploadDays: string
  moves: Move[]
  /** Not changed by the form: the other conditions in words, and whether the rule has S3's first form, without `Filter`. */
  conditions: string[]
  isFirstForm: boolean
}

const OLD = 'NoncurrentVersionExpiration'
const OLD_MOVE = 'NoncurrentVersionTransition'
const UPLOADS = 'AbortIncompleteMultipartUpload'
const criteriaOf = (rule: XmlNode) => find(rule, 'Filter', 'And') ?? find(rule, 'Filter') ?? rule

const readMove = (move: XmlNode): Move => ({
  isNoncurrent: move.name === OLD_MOVE,
  days: value(move, 'Days') || value(move, 'NoncurrentDays'),
  date: value(move, 'Date').slice(0, 10),
  kept: value(move, 'NewerNoncurrentVersions'),
  storageClass: value(move, 'StorageClass'),
})

function writeMove({ isNoncurrent, days, date, kept, storageClass }: Move): XmlNode {
  const target = leaf('StorageClass', storageClass)
  if (isNoncurrent) return withValues(branch(OLD_MOVE, leaf('NoncurrentDays', days), target), 'NewerNoncurrentVersions', kept)
  return branch('Transition', date ? leaf('Date', `${date}T00:00:00Z`) : leaf('Days', days), target)
}

function describeMove({ isNoncurrent, days, date, kept, storageClass: name }: Move): string {
  const does = t(isNoncurrent ? 'rule_moves_old' : date ? 'rule_moves_date' : 'rule_moves', { count: Number(days), date, name })
  return kept ? `${does} ${t('rule_does_keep', { count: Number(kept) })}` : does
}

function readLifecycle(rule: XmlNode): LifecycleRule {
  const criteria = criteriaOf(rule)
  const [days, date] = [value(rule, 'Expiration', 'Days'), value(rule, 'Expiration', 'Date').slice(0, 10)]
  const removesMarkers = value(rule, 'Expiration', 'ExpiredObjectDeleteMarker') === 'true'
  return {
    id: value(rule, 'ID'),
    isEnabled: value(rule, 'Status') === 'Enabled',
    prefix: value(criteria, 'Prefix'),
    expiry: days ? 'days' : date ? 'date' : removesMarkers ? 'markers' : 'never',
    days,
    date,
    oldDays: value(rule, OLD, 'NoncurrentDays'),
    oldKept: value(rule, OLD, 'NewerNoncurrentVersions'),
    uploadDays: value(rule, UPLOADS, 'DaysAfterInitiation'),
    moves: [...all(rule, 'Transition'), ...all(rule, OLD_MOVE)].map(readMove),
    conditions: [
      ...all(criteria, 'Tag').map((tag) => t('rule_tag', { name: value(tag, 'Key'), value: value(tag, 'Value') })),
      ...values(criteria, 'ObjectSizeGreaterThan').map((size) => t('rule_larger', { size: bytes(Number(size)) })),
      ...values(criteria, 'ObjectSizeLessThan').map((size) => t('rule_smaller', { size: bytes(Number(size)) })),
    ],
    isFirstForm: criteria === rule,
  }
}

/** Several conditions must be inside `And`. */
function withPrefix(rule: XmlNode, prefix: string): XmlNode {
  const criteria = criteriaOf(rule)
  if (criteria === rule) return replaced(rule, 'Prefix', [leaf('Prefix', prefix)])
  const { children } = withValues(criteria, 'Prefix', prefix)
  return replaced(rule, 'Filter', [branch('Filter', ...(children.length > 1 ? [branch('And', ...children)] : children))])
}

function expirationOf({ expiry, days, date }: LifecycleRule): XmlNode[] {
  if (expiry === 'never') return []
  const when = { days: leaf('Days', days), date: leaf('Date', `${date}T00:00:00Z`), markers: leaf('ExpiredObjectDeleteMarker', 'true') }
  return [branch('Expiration', when[expiry])]
}

export const lifecycle: Rules<LifecycleRule> = {
  setting: 'lifecycle',
  root: 'LifecycleConfiguration',
  item: 'Rule',
  // S3 refuses a document that mixes its two forms.
  fresh: ([other]) => branch('Rule', other && !find(other, 'Filter') ? leaf('Prefix', '') : branch('Filter', leaf('Prefix', '')), leaf('Status', 'Enabled')),
  read: readLifecycle,
  write: (rule, typed, isChanged) => {
    const { oldDays, oldKept, uploadDays } = typed
    if (isChanged('id')) rule = withValues(rule, 'ID', typed.id.trim())
    if (isChanged('isEnabled')) rule = withValues(rule, 'Status', typed.isEnabled ? 'Enabled' : 'Disabled')
    if (isChanged('prefix')) rule = withPrefix(rule, typed.prefix)
    if (isChanged('expiry', 'days', 'date')) rule = replaced(rule, 'Expiration', expirationOf(typed))
    if (isChanged('oldDays', 'oldKept')) {
      rule = replaced(rule, OLD, oldDays ? [withValues(branch(OLD, leaf('NoncurrentDays', oldDays)), 'NewerNoncurrentVersions', oldKept)] : [])
    }
    if (isChanged('uploadDays')) rule = replaced(rule, UPLOADS, uploadDays ? [branch(UPLOADS, leaf('DaysAfterInitiation', uploadDays))] : [])
    if (isChanged('moves')) {
      const moves = typed.moves.map(writeMove)
      for (const name of ['Transition', OLD_MOVE]) rule = replaced(rule, name, moves.filter((move) => move.name === name))
    }
    return rule
  },
  problem: ({ expiry, oldDays, uploadDays, moves }) => (expiry === 'never' && !oldDays && !uploadDays && moves.length === 0 ? t('rule_no_action') : ''),
  describe: (rule) => {
    const { id, isEnabled, prefix, expiry, days, date, oldDays, oldKept, uploadDays, moves, conditions } = readLifecycle(rule)
    const scope = [...(prefix ? [t('rule_prefix', { prefix })] : []), ...conditions]
    const lines = [
      scope.length > 0 ? t('rule_only', { conditions: scope.join(', ') }) : t('rule_whole'),
      ...moves.map(describeMove),
      expiry === 'never' ? '' : t(`rule_does_${expiry}`, { count: Number(days), date }),
      oldDays && t('rule_does_old', { count: Number(oldDays) }),
      oldKept && t('rule_does_keep', { count: Number(oldKept) }),
      uploadDays && t('rule_does_uploads', { count: Number(uploadDays) }),
    ]
    return { name: id, isOff: !isEnabled, lines: lines.filter(Boolean) }
  },
}

export const corsMethods = ['GET', 'HEAD', 'PUT', 'POST', 'DELETE'] as const

/** Lists are texts, with commas or spaces between the items. */
export interface CorsRule {
  id: string
  origins: string
  methods: string[]
  headers: string
  exposed: string
  seconds: string
}

const items = (typed: string) => typed.split(/[\s,]+/).filter(Boolean)

function readCors(rule: XmlNode): CorsRule {
  const list = (name: string) => values(rule, name).join(', ')
  const [id, seconds] = [value(rule, 'ID'), value(rule, 'MaxAgeSeconds')]
  return { id, origins: list('AllowedOrigin'), methods: values(rule, 'AllowedMethod'), headers: list('AllowedHeader'), exposed: list('ExposeHeader'), seconds }
}

export const cors: Rules<CorsRule> = {
  setting: 'cors',
  root: 'CORSConfiguration',
  item: 'CORSRule',
  fresh: () => branch('CORSRule', leaf('AllowedMethod', 'GET'), leaf('AllowedMethod', 'HEAD'), leaf('AllowedHeader', '*'), leaf('ExposeHeader', 'ETag')),
  read: readCors,
  write: (rule, typed, isChanged) => {
    if (isChanged('id')) rule = withValues(rule, 'ID', typed.id.trim())
    // Browsers send an origin without the slash that their address bar adds.
    if (isChanged('origins')) rule = withValues(rule, 'AllowedOrigin', ...items(typed.origins).map((origin) => origin.replace(/\/$/, '')))
    if (isChanged('methods')) rule = withValues(rule, 'AllowedMethod', ...typed.methods)
    if (isChanged('headers')) rule = withValues(rule, 'AllowedHeader', ...items(typed.headers))
    if (isChanged('exposed')) rule = withValues(rule, 'ExposeHeader', ...items(typed.exposed))
    if (isChanged('seconds')) rule = withValues(rule, 'MaxAgeSeconds', typed.seconds)
    return rule
  },
  problem: ({ methods }) => (methods.length === 0 ? t('cors_no_method') : ''),
  describe: (rule) => {
    const { id, origins, methods, headers, exposed, seconds } = readCors(rule)
    const lines = [
      id && t('cors_does_origins', { origins }),
      t('cors_does_methods', { methods: methods.join(', ') }),
      headers && t('cors_does_headers', { headers }),
      exposed && t('cors_does_exposed', { headers: exposed }),
      seconds && t('cors_does_seconds', { count: Number(seconds) }),
    ]
    return { name: id || origins, isOff: false, lines: lines.filter(Boolean) }
  },
}
