// Turns the bytes of a text file into text. Files do not name their encoding, so the first one that fits is taken.

/** `euc-kr` is CP949 in browsers. */
const STRICT = ['utf-8', 'euc-kr']

/** `isCut`: the bytes are only the beginning of the file, and may end within a character. */
export function decoded(content: Uint8Array, isCut = false): { text: string; encoding: string } {
  const marked = { '255,254': 'utf-16le', '254,255': 'utf-16be' }[content.slice(0, 2).join()]
  for (const encoding of marked ? [marked] : STRICT) {
    try {
      return { text: new TextDecoder(encoding, { fatal: true }).decode(content, { stream: isCut }), encoding }
    } catch {
      // The next one may fit.
    }
  }
  // UTF-8 with a few damaged bytes still has more intact characters beyond ASCII than damaged ones.
  const text = new TextDecoder().decode(content)
  const count = (pattern: RegExp) => text.match(pattern)?.length ?? 0
  if (count(/[\u0080-\ufffc]/g) > count(/\ufffd/g)) return { text, encoding: 'unknown' }
  return { text: new TextDecoder(marked ?? 'windows-1252').decode(content), encoding: 'unknown' }
}
