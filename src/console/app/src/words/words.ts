// Finds texts in the table and inserts values. All texts of the page come from here.
import { en } from './en'

export type Word = keyof typeof en
export type Holes = Record<string, string | number>

/** A language needs every text but those for a count of one. */
export type Table = Partial<Record<Word, string>> & Record<Exclude<Word, `${string}_one`>, string>

const language = navigator.language || 'en'
let table: Table = en

/** Takes the first of the browser's languages that has a table. English also stays if that cannot be loaded. */
export async function chooseLanguage(): Promise<void> {
  const chosen = navigator.languages.map((tag) => tag.split('-')[0]).find((code) => code === 'en' || code === 'ko')
  const loaded = chosen === 'ko' ? await import('./ko').catch(() => undefined) : undefined
  if (!loaded) return
  table = loaded.ko
  document.documentElement.lang = 'ko'
}

/**
 * Returns a text in which `{name}` is replaced by the value `name`. If the value `count` is 1, the key with `_one` at
 * its end is used, if there is one.
 */
export function t(word: Word, holes: Holes = {}): string {
  const text = (holes.count === 1 ? table[`${word}_one` as Word] : undefined) ?? table[word] ?? en[word]
  return text.replace(/\{(\w+)\}/g, (_, name: string) => shown(holes[name]))
}

function shown(value: string | number | undefined): string {
  return typeof value === 'number' ? value.toLocaleString(language) : (value ?? '')
}

const byteUnits = ['B', 'kB', 'MB', 'GB', 'TB', 'PB']

export function bytes(count: number): string {
  const unit = count < 1000 ? 0 : Math.min(Math.floor(Math.log10(count) / 3), byteUnits.length - 1)
  const value = count / 1000 ** unit
  return `${value.toLocaleString(language, { maximumFractionDigits: value < 10 && unit > 0 ? 1 : 0 })} ${byteUnits[unit]}`
}

const dayAndTime = new Intl.DateTimeFormat(language, { dateStyle: 'medium', timeStyle: 'short' })
const timeOnly = new Intl.DateTimeFormat(language, { timeStyle: 'short' })
const dayOnly = new Intl.DateTimeFormat(language, { day: 'numeric', month: 'short', year: 'numeric' })

export function dateTime(text: string): string {
  return dayAndTime.format(new Date(text))
}

/** A short form for lists: the time if it was today, otherwise the date. */
export function shortDate(text: string): string {
  const date = new Date(text)
  return (date.toDateString() === new Date().toDateString() ? timeOnly : dayOnly).format(date)
}

const spanUnits: [Word, number][] = [
  ['span_hours', 3600],
  ['span_minutes', 60],
  ['span_seconds', 1],
]

/** Returns a duration in its largest unit. */
export function span(seconds: number): string {
  const [word, length] = spanUnits.find(([, length]) => seconds >= length) ?? ['span_seconds', 1]
  return t(word as Word, { count: Math.max(1, Math.round(seconds / length)) })
}
