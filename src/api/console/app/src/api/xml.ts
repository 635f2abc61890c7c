// Writes and reads the simple XML of S3 and IAM. The page may not use DOMParser, which needs a policy of Trusted Types.
const marks: Record<string, string> = { '&': '&amp;', '<': '&lt;', '>': '&gt;', '"': '&quot;' }
const characters: Record<string, string> = { ...Object.fromEntries(Object.entries(marks).map(([character, mark]) => [mark, character])), '&apos;': "'" }

export const escaped = (value: string) => value.replace(/[&<>"]/g, (character) => marks[character] ?? '')
export const unescaped = (found: string) =>
  found.replace(/&(?:#(\w+)|\w+);/g, (mark, code?: string) => (code ? String.fromCodePoint(Number(`0${code}`)) : (characters[mark] ?? mark)))

export const text = (name: string, value: string) => `<${name}>${escaped(value)}</${name}>`
export const element = (name: string, ...inside: string[]) => `<${name}>${inside.join('')}</${name}>`

/** Returns the texts of all elements of this name. */
export const textsOf = (document: string, name: string) =>
  [...document.matchAll(new RegExp(`<${name}>([^<]*)</${name}>`, 'g'))].map(([, found = '']) => unescaped(found))
export const textOf = (document: string, name: string) => textsOf(document, name)[0] ?? ''

/** Returns the items of a list of IAM, without their tags, which are a list, too. */
export const membersOf = (document: string) => document.replace(/<Tags>.*?<\/Tags>/gs, '').match(/<member>.*?<\/member>/gs) ?? []
