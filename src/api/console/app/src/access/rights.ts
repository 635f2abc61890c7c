// Names and policies of IAM, as people see them.
import { builtIn, type Policy } from '../api/iam'
import type { KeyLimits } from '../api/types'
import { isSame, limitsOf, policyOf } from '../panels/limits'
import { t } from '../words/words'

export const isName = (name: string): boolean => /^[\w+=,.@-]+$/.test(name)

/** Returns the ticks that would write exactly this document, or `null` if there are none. */
export function ticksOf(document: string): KeyLimits | null {
  const limits = limitsOf(document)
  return limits && isSame(policyOf(limits), JSON.parse(document)) ? limits : null
}

export function aboutDocument(document: string): string {
  const ticks = ticksOf(document)
  if (!ticks) return t('rights_custom')
  const buckets = ticks.buckets.join(', ') || t('access_all_buckets')
  return t(ticks.read_only ? 'rights_reads' : 'rights_writes', { reach: ticks.prefix ? t('access_prefix_in', { prefix: ticks.prefix, buckets }) : buckets })
}

export function aboutManaged({ arn }: Policy): string {
  const [reading, full] = builtIn
  return t(arn === reading?.arn ? 'rights_built_in_reads' : arn === full?.arn ? 'rights_built_in_all' : 'rights_managed')
}
