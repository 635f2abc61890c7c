// Texts for errors of calls.
import { ApiError } from '../api/http'
import { refusal, t } from './words'

export function inWords(error: unknown): string {
  if (!(error instanceof ApiError)) return t('error_unknown', { code: String(error) })
  if (error.status === 0) return t('error_offline')
  if (error.code === 'full') return t('error_full')
  if (error.passing && error.code !== 'too_many_attempts') return t('error_busy')
  return error.message ? refusal(error.code, { ...error.details, message: error.message }) : t('error_unknown', { code: error.code })
}
