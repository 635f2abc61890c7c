// Refusals and diagnoses of the server in Korean. src/foundation/formats/language.rs explains the list, and reads it by the same rules.
import list from '../../../../../foundation/formats/language/refusals.ko.json'

type Texts = Record<string, string>

const byCode: Texts = list.byCode
const general: Texts = list.general
const diagnoses: Texts = { ...list.diagnoses, ...list.ofLibraries }

export function refusal(code: string, message: string): string {
  const known = byCode[code]
  return translated(list.byMessage, message) ?? (known ? filled(known, [], message) : `${general[code] ?? '요청에 실패했습니다.'} (${message})`)
}

export const diagnosis = (text: string): string => text.split('; ldap').map(oneDiagnosis).join('; ldap')

function oneDiagnosis(text: string): string {
  const address = /^[^ ]*: /.exec(text)?.[0] ?? ''
  const why = text.slice(address.length)
  return translated(diagnoses, text) ?? address + (translated(diagnoses, why) ?? why)
}

function translated(texts: Texts, text: string): string | undefined {
  for (const [key, korean] of Object.entries(texts).sort(([one], [other]) => other.length - one.length)) {
    const found = fitted(key, text)
    if (found) return filled(korean, found.values, found.rest)
  }
  return undefined
}

function fitted(key: string, text: string): { values: string[]; rest: string } | undefined {
  const [beginning = '', ...pieces] = key.split('{}')
  if (!text.startsWith(beginning)) return undefined
  const values: string[] = []
  let rest = text.slice(beginning.length)
  for (const piece of pieces) {
    const at = piece.startsWith('`') ? rest.lastIndexOf(piece) : rest.indexOf(piece)
    if (at < 0) return undefined
    values.push(rest.slice(0, at))
    rest = rest.slice(at + piece.length)
  }
  return { values, rest }
}

function filled(korean: string, values: string[], rest: string): string {
  return korean.replace(/\{(\w+)\}/g, (_, name: string) => {
    if (name === 'rest') return rest
    if (name === 'cause') return diagnosis(rest)
    return (name === 'count' ? /\d+/.exec(rest)?.[0] : values[Number(name)]) ?? ''
  })
}
