// Turns the bytes of a text file into text.
// Invariant: only a byte order mark or valid UTF-8 makes an encoding certain. Whatever the server detects is a guess.
import type { Detect } from '../api/contents'
import type { Word } from '../words/words'

/** By their labels in browsers: the name for people, and the script. */
export const ENCODINGS = {
  'utf-8': ['UTF-8', 'script_unicode'],
  'utf-16le': ['UTF-16 LE', 'script_unicode'],
  'utf-16be': ['UTF-16 BE', 'script_unicode'],
  'windows-1252': ['Windows-1252', 'script_western'],
  'iso-8859-15': ['ISO-8859-15', 'script_western'],
  macintosh: ['Mac Roman', 'script_western'],
  'windows-1250': ['Windows-1250', 'script_central'],
  'iso-8859-2': ['ISO-8859-2', 'script_central'],
  'euc-kr': ['CP949', 'script_korean'],
  shift_jis: ['Shift JIS', 'script_japanese'],
  'euc-jp': ['EUC-JP', 'script_japanese'],
  'iso-2022-jp': ['ISO-2022-JP', 'script_japanese'],
  gb18030: ['GB18030', 'script_simplified'],
  big5: ['Big5', 'script_traditional'],
  'windows-1251': ['Windows-1251', 'script_cyrillic'],
  'koi8-r': ['KOI8-R', 'script_cyrillic'],
  'koi8-u': ['KOI8-U', 'script_cyrillic'],
  ibm866: ['CP866', 'script_cyrillic'],
  'iso-8859-5': ['ISO-8859-5', 'script_cyrillic'],
  'iso-8859-7': ['ISO-8859-7', 'script_greek'],
  'windows-1253': ['Windows-1253', 'script_greek'],
  'windows-1254': ['Windows-1254', 'script_turkish'],
  'windows-1255': ['Windows-1255', 'script_hebrew'],
  'iso-8859-8': ['ISO-8859-8', 'script_hebrew'],
  'iso-8859-6': ['ISO-8859-6', 'script_arabic'],
  'windows-1256': ['Windows-1256', 'script_arabic'],
  'windows-1257': ['Windows-1257', 'script_baltic'],
  'iso-8859-4': ['ISO-8859-4', 'script_baltic'],
  'iso-8859-13': ['ISO-8859-13', 'script_baltic'],
  'windows-1258': ['Windows-1258', 'script_vietnamese'],
  'windows-874': ['Windows-874', 'script_thai'],
} as const satisfies Record<string, [string, Word]>

export type Encoding = keyof typeof ENCODINGS
export const encodings = Object.keys(ENCODINGS) as Encoding[]

export interface Decoded {
  /** Without the byte order mark. */
  text: string
  encoding: Encoding
  hasMark: boolean
  /** Whether every byte is text in this encoding. */
  isIntact: boolean
  isGuess: boolean
}

const MARKS: [string, Encoding][] = [['239,187,191', 'utf-8'], ['255,254', 'utf-16le'], ['254,255', 'utf-16be']]
/** UTF-8 with a few damaged bytes has this many intact characters beyond ASCII for each of them. */
const INTACT_PER_DAMAGED = 4

/** `isCut`: the bytes are only the beginning of the file, and may end within a character. */
export function decodedAs(content: Uint8Array, encoding: Encoding, isCut = false): Decoded {
  const read = (fatal: boolean) => new TextDecoder(encoding, { fatal, ignoreBOM: true }).decode(content, { stream: isCut })
  const whole = read(false)
  let isIntact = !whole.includes('\0')
  try {
    // A file may have the replacement character as its own text.
    if (whole.includes('\ufffd')) read(true)
  } catch {
    isIntact = false
  }
  const hasMark = whole.startsWith('\ufeff')
  return { text: whole.slice(hasMark ? 1 : 0), encoding, hasMark, isIntact, isGuess: false }
}

/** The server guesses as its search does, so that people see the words that they found. */
export async function decoded(content: Uint8Array<ArrayBuffer>, detect: Detect, isCut = false): Promise<Decoded> {
  const marked = MARKS.find(([mark]) => content.slice(0, mark.split(',').length).join() === mark)
  if (marked) return decodedAs(content, marked[1], isCut)
  const plain = decodedAs(content, 'utf-8', isCut)
  // ISO-2022-JP is ASCII with escape sequences.
  if (plain.isIntact && !plain.text.includes('\x1b$B')) return plain
  const count = (pattern: RegExp) => plain.text.match(pattern)?.length ?? 0
  if (!plain.isIntact && count(/[\u0080-\ufffc]/g) > INTACT_PER_DAMAGED * Math.max(1, count(/\ufffd/g))) return plain
  for (const encoding of [...(await detected(content, detect)), 'windows-1252' as const]) {
    const guess = decodedAs(content, encoding, isCut)
    if (guess.isIntact) return { ...guess, isGuess: true }
  }
  return plain
}

/** Returns the server's guess, if it answers and the page knows that encoding. */
async function detected(content: Uint8Array<ArrayBuffer>, detect: Detect): Promise<Encoding[]> {
  const name = (await detect(content).catch(() => '')).toLowerCase()
  return encodings.filter((encoding) => encoding === (name === 'gbk' ? 'gb18030' : name))
}
