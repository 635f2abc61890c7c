// Turns edited text into the bytes of its file, with the file's encoding, byte order mark and line ends.
import type { Decoded, Encoding } from './decode'

const LINE_END = /\r\n?|\n/g

/** A text area knows only one kind of line end. */
export const withLineFeeds = (text: string): string => text.replace(LINE_END, '\n')

/** Lines that `before` has keep their ends. New lines get its most common one. */
function withEndsOf(before: string, text: string): string {
  const ends: string[] = before.match(LINE_END) ?? []
  const times = (end: string) => ends.filter((other) => other === end).length
  const usual = ['\n', '\r\n', '\r'].reduce((most, end) => (times(end) > times(most) ? end : most))
  if (times(usual) === ends.length) return text.replaceAll('\n', usual)
  const known = new Map<string, string[]>()
  for (const [index, line] of [...before.split(LINE_END).slice(0, -1).entries()].reverse()) {
    if (!known.has(line)) known.set(line, [])
    known.get(line)?.push(ends[index] ?? usual)
  }
  let last = ''
  const ended = (line: string) => {
    const end = known.get(line)?.pop() ?? usual
    // CR and then LF would be read as one line end.
    last = last === '\r' && !line && end === '\n' ? '\r' : end
    return line + last
  }
  const lines = text.split('\n')
  return lines.slice(0, -1).map(ended).join('') + lines.at(-1)
}

/** Some characters have two codes. Programs write the one whose first byte is less rare. */
function rarity(encoding: Encoding, lead: number): number {
  if (encoding === 'big5') return lead < 0xa1 ? 2 : Number(lead < 0xa4)
  return Number(encoding === 'shift_jis' && (lead === 0xed || lead === 0xee))
}

const tables = new Map<Encoding, Map<string, number[]>>()

/** Browsers only encode UTF-8. This reverses their decoder, for characters of one and two bytes. */
function tableOf(encoding: Encoding): Map<string, number[]> {
  const known = tables.get(encoding)
  if (known) return known
  const table = new Map<string, number[]>()
  const learn = (...bytes: number[]) => {
    const character = new TextDecoder(encoding).decode(Uint8Array.from(bytes))
    const isOne = [...character].length === 1 && character !== '\ufffd'
    if (isOne && !table.has(character)) table.set(character, bytes)
    return isOne
  }
  const leads = Array.from({ length: 256 }, (_, byte) => byte).filter((byte) => !learn(byte))
  leads.sort((a, b) => rarity(encoding, a) - rarity(encoding, b))
  for (const lead of leads) for (let trail = 0x40; trail < 0xff; trail++) learn(lead, trail)
  tables.set(encoding, table)
  return table
}

/** Whether the encoding has all characters of the text. */
export function fits(text: string, encoding: Encoding): boolean {
  if (encoding.startsWith('utf')) return true
  const table = tableOf(encoding)
  for (const character of text) if (!table.has(character)) return false
  return true
}

function bytesOf(text: string, encoding: Encoding): Uint8Array<ArrayBuffer> {
  if (encoding === 'utf-8') return new TextEncoder().encode(text)
  if (encoding === 'utf-16le' || encoding === 'utf-16be') {
    const units = new DataView(new ArrayBuffer(2 * text.length))
    for (let index = 0; index < text.length; index++) units.setUint16(2 * index, text.charCodeAt(index), encoding === 'utf-16le')
    return new Uint8Array(units.buffer)
  }
  const table = tableOf(encoding)
  return Uint8Array.from([...text].flatMap((character) => table.get(character) ?? []))
}

/** Returns UTF-8 if the text cannot be written in the encoding of `before`. */
export function encoded(text: string, before: Decoded): { bytes: Uint8Array<ArrayBuffer>; encoding: Encoding } {
  const whole = (before.hasMark ? '\ufeff' : '') + withEndsOf(before.text, text)
  const encoding = fits(whole, before.encoding) ? before.encoding : 'utf-8'
  return { bytes: bytesOf(whole, encoding), encoding }
}
