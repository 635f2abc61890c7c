// Refusals and diagnoses of the server in Korean. src/foundation/formats/language.rs explains the list, and reads it by the same rules.
import list from '../../../../../foundation/formats/language/refusals.ko.json'
import type { ServerMessage } from './words'

const byReason: Record<string, string> = list.byReason
const byCode: Record<string, string> = list.byCode
const general: Record<string, string> = list.general

const PLACEHOLDER = /\{(\w+)\}/g

export function refusal(code: string, message: ServerMessage): string {
  return translate(message) ?? byCode[code] ?? `${general[code] ?? '요청에 실패했습니다.'} (${message.message})`
}

export const diagnosis = (message: ServerMessage): string => translate(message) ?? message.message

/** Returns `undefined` if the reason is unknown or one of its arguments is missing. */
function translate({ reason, arguments: values = {} }: ServerMessage): string | undefined {
  const korean = byReason[reason ?? '']
  if (!korean || [...korean.matchAll(PLACEHOLDER)].some(([, name = '']) => !(name in values))) return undefined
  return korean.replace(PLACEHOLDER, (_, name: string) => translateArgument(values[name]))
}

function translateArgument(value: unknown): string {
  if (Array.isArray(value)) return value.map(translateArgument).join('; ')
  return typeof value === 'object' && value !== null ? diagnosis(value as ServerMessage) : String(value)
}
