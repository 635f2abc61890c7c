// Texts for errors of calls.
import { ApiError } from '../api/http'
import { refusal, t } from './words'

export function inWords(error: unknown): string {
  if (!(error instanceof ApiError)) return t('error_unknown', { code: String(error) })
  if (error.status === 0) return t('error_offline')
  if (error.code === 'full') return t('error_full')
  if (error.details.reason === 'quota_exceeded') return t('error_quota')
  if (error.passing && error.code !== 'too_many_attempts') return t('error_busy')
  return error.message ? capitalised(refusal(error.code, { ...error.details, message: error.message }), error) : t('error_unknown', { code: error.code })
}

/** The server begins its messages in lower case. A name at the beginning stays as it is. */
function capitalised(text: string, { details }: ApiError): string {
  const first = /^[a-z]+(?= )/.exec(text)?.[0]
  const isName = Object.values(details.arguments ?? {}).some((value) => typeof value === 'string' && value !== '' && text.startsWith(`${value} `))
  return first && !isName ? text.charAt(0).toUpperCase() + text.slice(1) : text
}
