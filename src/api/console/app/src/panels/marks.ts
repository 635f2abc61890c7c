// What stands out about a bucket, in a word each.
import type { Bucket } from '../api/buckets'
import { t } from '../words/words'

export const marksOf = ({ public: isPublic, object_lock, versioning }: Bucket): string[] => [
  ...(isPublic ? [t('bucket_public')] : []),
  ...(object_lock ? [t('bucket_locked')] : versioning === 'enabled' ? [t('bucket_versions')] : []),
  ...(versioning === 'revisions' ? [t('bucket_drive')] : []),
]
