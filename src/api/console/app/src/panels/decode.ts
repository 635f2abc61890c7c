// Turns the bytes of a text file into text.
// Invariant: only a byte order mark or valid UTF-8 makes an encoding certain. Whatever the detector finds is a guess.
import type { FileText } from '../api/contents'
import type { Word } from '../words/words'

/** By their labels in browsers: the name for people, the script, and the detector's name. */
export const ENCODINGS = {
  'utf-8': ['UTF-8', 'script_unicode', 'utf-8'],
  'utf-16le': ['UTF-16 LE', 'script_unicode', 'utf-16-le'],
  'utf-16be': ['UTF-16 BE', 'script_unicode', 'utf-16-be'],
  'windows-1252': ['Windows-1252', 'script_western', 'cp1252'],
  'iso-8859-15': ['ISO-8859-15', 'script_western', ''],
  macintosh: ['Mac Roman', 'script_western', 'mac-roman'],
  'windows-1250': ['Windows-1250', 'script_central', 'cp1250'],
  'iso-8859-2': ['ISO-8859-2', 'script_central', 'iso8859-2'],
  'euc-kr': ['CP949', 'script_korean', 'cp949'],
  shift_jis: ['Shift JIS', 'script_japanese', 'cp932'],
  'euc-jp': ['EUC-JP', 'script_japanese', 'euc_jis_2004'],
  'iso-2022-jp': ['ISO-2022-JP', 'script_japanese', 'iso2022_jp_2'],
  gb18030: ['GB18030', 'script_simplified', 'gb18030'],
  big5: ['Big5', 'script_traditional', 'big5hkscs'],
  'windows-1251': ['Windows-1251', 'script_cyrillic', 'cp1251'],
  'koi8-r': ['KOI8-R', 'script_cyrillic', 'koi8-r'],
  'koi8-u': ['KOI8-U', 'script_cyrillic', 'koi8-u'],
  ibm866: ['CP866', 'script_cyrillic', 'cp866'],
  'iso-8859-5': ['ISO-8859-5', 'script_cyrillic', ''],
  'iso-8859-7': ['ISO-8859-7', 'script_greek', ''],
  'windows-1253': ['Windows-1253', 'script_greek', 'cp1253'],
  'windows-1254': ['Windows-1254', 'script_turkish', 'cp1254'],
  'windows-1255': ['Windows-1255', 'script_hebrew', 'cp1255'],
  'iso-8859-8': ['ISO-8859-8', 'script_hebrew', ''],
  'iso-8859-6': ['ISO-8859-6', 'script_arabic', ''],
  'windows-1256': ['Windows-1256', 'script_arabic', 'cp1256'],
  'windows-1257': ['Windows-1257', 'script_baltic', 'cp1257'],
  'iso-8859-4': ['ISO-8859-4', 'script_baltic', ''],
  'iso-8859-13': ['ISO-8859-13', 'script_baltic', ''],
  'windows-1258': ['Windows-1258', 'script_vietnamese', 'cp1258'],
  'windows-874': ['Windows-874', 'script_thai', 'cp874'],
} as const satisfies Record<string, [string, Word, string]>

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
/** A few accents fit many encodings about equally. The most common one wins, unless another is this much more likely. */
const WESTERN_WEIGHT = 2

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

/** `read` asks how the search reads the file. Its guess comes first, so that people see the words that they found. */
export async function decoded(content: Uint8Array, isCut = false, read?: () => Promise<FileText | undefined>): Promise<Decoded> {
  const marked = MARKS.find(([mark]) => content.slice(0, mark.split(',').length).join() === mark)
  if (marked) return decodedAs(content, marked[1], isCut)
  const plain = decodedAs(content, 'utf-8', isCut)
  // ISO-2022-JP is ASCII with escape sequences.
  if (plain.isIntact && !plain.text.includes('\x1b$B')) return plain
  const count = (pattern: RegExp) => plain.text.match(pattern)?.length ?? 0
  if (!plain.isIntact && count(/[\u0080-\ufffc]/g) > INTACT_PER_DAMAGED * Math.max(1, count(/\ufffd/g))) return plain
  for await (const encoding of candidates(content, read)) {
    const guess = decodedAs(content, encoding, isCut)
    if (guess.isIntact) return { ...guess, isGuess: true }
  }
  return plain
}

async function* candidates(content: Uint8Array, read?: () => Promise<FileText | undefined>): AsyncGenerator<Encoding> {
  const name = (await read?.())?.encoding?.toLowerCase()
  yield* encodings.filter((encoding) => encoding === (name === 'gbk' ? 'gb18030' : name))
  yield* await guesses(content)
}

/** The most likely first. The detector is large, so only files that need it load it. */
async function guesses(content: Uint8Array): Promise<Encoding[]> {
  const detector = await import('jschardet').catch(() => undefined)
  const includeEncodings = encodings.map((encoding) => ENCODINGS[encoding][2]).filter(Boolean)
  const found = detector?.chardet.detectAll(content, { includeEncodings, ignoreThreshold: true, compatNames: false }) ?? []
  const weighed = found.flatMap(({ encoding: name, confidence }) =>
    encodings.filter((encoding) => ENCODINGS[encoding][2] === name).map((encoding) => ({ encoding, weight: confidence * (name === 'cp1252' ? WESTERN_WEIGHT : 1) })),
  )
  return [...weighed.sort((a, b) => b.weight - a.weight).map(({ encoding }) => encoding), 'windows-1252']
}
