// What a limited access key may do: read from its policy, and said in one line.
import type { AccessKey, KeyLimits } from '../api/types'
import { shortDate, t } from '../words/words'

const ARN = 'arn:aws:s3:::'

/** Whether a bucket can have this name, by the rules of the server (`check_bucket_name`). */
export function isBucketName(name: string): boolean {
  const isReserved = /^(xn--|sthree-)|(-s3alias|--ol-s3|\.mrap|--x-s3|--table-s3)$/.test(name)
  return /^[a-z\d][a-z\d.-]{1,61}[a-z\d]$/.test(name) && !name.includes('..') && !/^\d+(\.\d+){3}$/.test(name) && !isReserved
}

/** Returns the names in a typed list, each once. */
export const namesIn = (typed: string): string[] => [...new Set(typed.split(/[\s,;]+/).filter(Boolean))]

/** Returns what the key may do, and until when, or an empty text if it has all rights of its user. */
export function inOneLine({ policy, iam_user, expires }: AccessKey): string {
  const parts = [
    ...(iam_user ? [t('access_of_iam_user', { name: iam_user })] : []),
    ...(policy ? rights(limitsOf(policy)) : []),
    ...(expires ? [t('share_until', { date: shortDate(expires) })] : []),
  ]
  return parts.join(', ')
}

function rights(limits: KeyLimits | null): string[] {
  if (!limits) return [t('access_by_policy')]
  const buckets = limits.buckets.join(', ') || t('access_all_buckets')
  const reach = limits.prefix ? t('access_prefix_in', { prefix: limits.prefix, buckets }) : buckets
  return limits.read_only ? [reach, t('access_reads')] : [reach]
}

/** Returns a policy document with one field a line. */
export function indented(policy: string): string {
  try {
    return JSON.stringify(JSON.parse(policy), null, 2)
  } catch {
    return policy
  }
}

/**
 * Returns the limits for which the server makes this policy, or null if it makes it for none, so that a policy is never
 * described as something else than it is. In the policy for a prefix in all buckets, the `*` for the bucket also matches
 * the beginning of an object's name, so it allows more than these limits say.
 */
export function limitsOf(policy: string): KeyLimits | null {
  try {
    const document = JSON.parse(policy)
    if (isSame(document, ALL_RIGHTS)) return { buckets: [], prefix: '', read_only: false }
    const [{ Resource: names }, , { Action: actions, Resource: objects }] = document.Statement
    const buckets: string[] = names.map((name: string) => name.slice(ARN.length))
    const limits = {
      buckets: buckets[0] === '*' ? [] : buckets,
      prefix: objects[0].slice(names[0].length + 1, -1).replace(/\$\{([*?$])\}/g, '$1'),
      read_only: actions.length === READING.length,
    }
    const isExact = limits.buckets.every(isBucketName) && (limits.buckets.length > 0 || !limits.prefix)
    return isExact && isSame(document, policyOf(limits)) ? limits : null
  } catch {
    return null
  }
}

const ALL_RIGHTS = { Statement: [{ Effect: 'Allow', Action: '*', Resource: '*' }] }
const LISTING = ['s3:ListBucket', 's3:ListBucketVersions', 's3:ListBucketMultipartUploads']
const SETTINGS = ['s3:GetBucket*', 's3:GetLifecycleConfiguration']
const READING = ['s3:GetObject*', 's3:ListMultipartUploadParts']
const WRITING = ['s3:GetObject*', 's3:PutObject*', 's3:DeleteObject*', 's3:RenameObject', 's3:AbortMultipartUpload', 's3:ListMultipartUploadParts']

/** Returns the policy that the server makes for these limits (`Reach::to_policy`). */
export function policyOf({ buckets, prefix, read_only }: KeyLimits) {
  const names = (buckets.length > 0 ? buckets : ['*']).map((name) => ARN + name)
  const pattern = `${prefix.replace(/[*?$]/g, '${$&}')}*`
  const allow = (Action: string[], Resource: string[]) => ({ Effect: 'Allow', Action, Resource })
  const listing = allow(LISTING, names)
  return {
    Version: '2012-10-17',
    Statement: [
      prefix ? { ...listing, Condition: { StringLike: { 's3:prefix': pattern } } } : listing,
      allow(read_only ? SETTINGS : ['s3:CreateBucket', ...SETTINGS], names),
      allow(
        read_only ? READING : WRITING,
        names.map((name) => `${name}/${pattern}`),
      ),
      allow(['kms:Decrypt', 'kms:GenerateDataKey'], ['*']),
    ],
  }
}

/** Whether two values have the same JSON, whatever the order of their fields. */
export function isSame(one: unknown, other: unknown): boolean {
  const sorted = (_: string, value: unknown) =>
    value && typeof value === 'object' && !Array.isArray(value) ? Object.fromEntries(Object.entries(value).sort()) : value
  return JSON.stringify(one, sorted) === JSON.stringify(other, sorted)
}
