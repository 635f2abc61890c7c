// What the page says about the storage of a drive or a space.
import type { Account } from '../api/types'
import { bytes, t } from '../words/words'

type Quota = Account['quota']

const NEARLY_FULL = 0.9

export const isNearlyFull = ({ used, limit }: Quota): boolean => typeof limit === 'number' && used > limit * NEARLY_FULL

/** Returns what uses the storage. The parts add up to `used`. */
export function partsOf({ used, live, versions, trash }: Quota): string {
  const parts = t('quota_parts', { live: bytes(live), versions: bytes(versions), trash: bytes(trash) })
  const rest = used - live - versions - trash
  return rest > 0 ? `${parts} · ${t('quota_rest', { size: bytes(rest) })}` : parts
}
