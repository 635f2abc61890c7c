// Splits the text of a CSV file into the rows that a preview shows.
import Papa from 'papaparse'

/** If several fit equally, the first one wins: commas are also in numbers and sentences. */
const SEPARATORS = ['\t', ';', '|', ',']
const SAMPLE_ROWS = 50
const ROWS_MAX = 1000
const COLUMNS_MAX = 100
const CELLS_MAX = 20_000

const split = (text: string, delimiter: string, rows: number) =>
  Papa.parse<string[]>(text, { delimiter, newline: '\n', preview: rows }).data.filter((row) => row.some((cell) => cell.trim()))

/** Returns how many of the first rows agree on a number of columns. Titles above the table do not spoil this. */
function agreement(text: string, separator: string): number {
  const widths = split(text, separator, SAMPLE_ROWS).map((row) => row.length).filter((width) => width > 1)
  return Math.max(0, ...widths.map((width) => widths.filter((other) => other === width).length))
}

/** `isCut`: the text is only the beginning of the file. All rows of the result are equally long. */
export function rowsOf(written: string, isCut: boolean): { rows: string[][]; isPart: boolean } {
  // Excel takes the separator from such a first line.
  const [line = '', named] = /^"?sep=([^"\r\n])"?[\r\n]+/i.exec(written) ?? []
  const text = written.slice(line.length).replace(/\r\n?/g, '\n')
  const separator = named ?? SEPARATORS.reduce((best, other) => (agreement(text, other) > agreement(text, best) ? other : best))
  const all = split(text, separator, 0)
  if (isCut && all.length > 1) all.pop()
  const widest = all.reduce((most, row) => Math.max(most, row.length), 1)
  const width = Math.min(widest, COLUMNS_MAX)
  const rows = all.slice(0, Math.min(ROWS_MAX, CELLS_MAX / width)).map((row) => Array.from({ length: width }, (_, column) => row[column] ?? ''))
  return { rows, isPart: isCut || rows.length < all.length || width < widest }
}
