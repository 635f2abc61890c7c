// What each setting of a bucket means now, in a sentence. It is read from what the server has, never from a form.
import type { Bucket, Setting } from '../api/buckets'
import { all, parse, value, values, type XmlNode } from '../api/xmlTree'
import { t } from '../words/words'
import { chosenIn, publicAccess } from './settings'

export interface State {
  isOn: boolean
  text: string
}

const on = (text: string): State => ({ isOn: true, text })
const off = (text: string): State => ({ isOn: false, text })
const listed = (texts: string[]) => [...new Set(texts)].join(', ')
const enabledRules = (root?: XmlNode) => all(root, 'Rule').filter((rule) => value(rule, 'Status') === 'Enabled')

/** Only the server knows whether a policy, the ACL and Block Public Access together let the public in. */
function ofAccess(document: string, bucket: Bucket): State {
  const chosen = chosenIn(publicAccess, document, bucket.name)
  if (bucket.public) return on(t(!chosen?.files ? 'now_public_other' : chosen.names ? 'now_public_names' : 'now_public'))
  if (chosen?.teams.length && !chosen.files) return off(t('now_private_teams', { names: listed(chosen.teams.map(({ name }) => name)) }))
  return off(t(chosen === null ? 'now_private_policy' : chosen.files ? 'now_private_blocked' : 'now_private'))
}

function ofLock(root: XmlNode | undefined): State {
  if (value(root, 'ObjectLockEnabled') !== 'Enabled') return off(t('now_lock_off'))
  const [mode, days, years] = ['Mode', 'Days', 'Years'].map((name) => value(root, 'Rule', 'DefaultRetention', name))
  if (!mode) return on(t('now_lock_on'))
  return on(t(years ? 'now_lock_years' : 'now_lock_days', { count: Number(years || days), mode: t(mode === 'COMPLIANCE' ? 'lock_compliance' : 'lock_governance') }))
}

function ofEncryption(root: XmlNode | undefined): State {
  const [algorithm, key] = ['SSEAlgorithm', 'KMSMasterKeyID'].map((name) => value(root, 'Rule', 'ApplyServerSideEncryptionByDefault', name))
  if (!algorithm) return off(t('now_encryption_off'))
  return on(algorithm === 'AES256' ? t('now_encryption_on') : t('now_encryption_key', { name: key || 'default' }))
}

export function stateOf(setting: Setting, document: string, bucket: Bucket): State {
  if (setting === 'policy') return ofAccess(document, bucket)
  const root = parse(document)
  switch (setting) {
    case 'versioning':
      return { isOn: ['enabled', 'revisions'].includes(bucket.versioning), text: t(`now_versioning_${bucket.versioning}`) }
    case 'lifecycle': {
      const count = enabledRules(root).length
      return count > 0 ? on(t('now_lifecycle', { count })) : off(t('now_lifecycle_off'))
    }
    case 'object-lock':
      return ofLock(root)
    case 'encryption':
      return ofEncryption(root)
    case 'replication': {
      const buckets = enabledRules(root).map((rule) => value(rule, 'Destination', 'Bucket').replace('arn:onggi:remote:::', '').replace(/^arn:\w+:s3:([^:]*):[^:]*:(.*)$/, (_, region, name) => (region ? `${name} (${region})` : name)))
      return buckets.length > 0 ? on(t('now_replication', { names: listed(buckets) })) : off(t('now_replication_off'))
    }
    case 'notification': {
      const addresses = (root?.children ?? []).flatMap((rule) => ['Queue', 'Topic', 'CloudFunction'].flatMap((name) => values(rule, name)))
      return addresses.length > 0 ? on(t('now_events', { names: listed(addresses.map((arn) => arn.split(':')[4] || arn)) })) : off(t('now_events_off'))
    }
    case 'cors': {
      const count = all(root, 'CORSRule').length
      return count > 0 ? on(t('now_cors', { count })) : off(t('now_cors_off'))
    }
    case 'website': {
      const host = value(root, 'RedirectAllRequestsTo', 'HostName')
      return host ? on(t('now_website_redirect', { name: host })) : root ? on(t('now_website', { name: value(root, 'IndexDocument', 'Suffix') })) : off(t('now_website_off'))
    }
    case 'tagging': {
      const count = all(root?.children[0], 'Tag').length
      return count > 0 ? on(t('now_tags', { count })) : off(t('now_tags_off'))
    }
  }
}
