// Finds texts in the table and inserts values. All texts of the page come from here.
import { en } from './en'
import type { manage } from './en-manage'

export type Word = keyof typeof en | keyof typeof manage
export type Holes = Record<string, string | number>

/** A language needs every text but those for a count of one. */
export type Table = Partial<Record<Word, string>> & Record<Exclude<Word, `${string}_one`>, string>

/** An English text of the server, with the code and the arguments by which it is translated. */
export interface ServerMessage {
  message: string
  reason?: string | null
  arguments?: Record<string, unknown>
}

/** A part of an admin response that may report a problem. */
interface HasProblem {
  problem?: string | null
  problem_detail?: ServerMessage | null
}

/** Each in its own language. */
export const languages = [
  ['en', 'English'],
  ['ko', '한국어'],
] as const

const LANGUAGE_KEY = 'onggi.language'
/** The language that the user has chosen on this device. It is empty if the page follows the browser. */
export const chosenLanguage: string = languages.find(([code]) => code === localStorage.getItem(LANGUAGE_KEY))?.[0] ?? ''
const codeOf = (tag: string) => tag.split('-')[0]
/** The locale of numbers and dates. The browser's region stays if it belongs to the chosen language. */
const language = chosenLanguage ? (navigator.languages.find((tag) => codeOf(tag) === chosenLanguage) ?? chosenLanguage) : navigator.language || 'en'
const english: Partial<Table> = { ...en }
let table = english
let ofServer = { refusal: (_code: string, { message }: ServerMessage) => message, diagnosis: ({ message }: ServerMessage) => message }

/** Reloads the page, because texts and formats are chosen once. */
export function switchLanguage(code: string): void {
  localStorage.setItem(LANGUAGE_KEY, code)
  location.reload()
}

/** Takes the chosen language, or the browser's first that has a table. English also stays if that cannot be loaded. */
export async function loadLanguage(): Promise<void> {
  const chosen = chosenLanguage || navigator.languages.map(codeOf).find((code) => languages.some(([known]) => known === code))
  const loaded = chosen === 'ko' ? await import('./ko').catch(() => undefined) : undefined
  if (!loaded) return
  table = loaded.ko
  ofServer = loaded
  document.documentElement.lang = 'ko'
}

/** Waits for a page, and for the English texts for managing, which the first load does without. */
export async function managing<T>(page: Promise<T>): Promise<T> {
  const [loaded, words] = await Promise.all([page, import('./en-manage')])
  Object.assign(english, words.manage)
  return loaded
}

/**
 * Returns a text in which `{name}` is replaced by the value `name`. If the value `count` is 1, the key with `_one` at
 * its end is used, if there is one.
 */
export function t(word: Word, holes: Holes = {}): string {
  const text = (holes.count === 1 ? table[`${word}_one` as Word] : undefined) ?? table[word] ?? english[word] ?? word
  return text.replace(/\{(\w+)\}/g, (_, name: string) => shown(holes[name]))
}

/** Returns a refusal of the server in the language of the page. */
export const refusal = (code: string, message: ServerMessage): string => ofServer.refusal(code, message)

export const problemMessage = (part: HasProblem): ServerMessage => part.problem_detail ?? { message: part.problem ?? '' }

/** Returns what is wrong with the mail server or the directory, in the language of the page. */
export const diagnosis = (part: HasProblem): string => harmless(ofServer.diagnosis(problemMessage(part)))

function shown(value: string | number | undefined): string {
  return typeof value === 'number' ? value.toLocaleString(language) : harmless(value ?? '')
}

/** Replaces the characters that reorder the text after them, with which `a\u202Egpj.exe` would look like a picture. */
export const harmless = (name: string): string => name.replace(/[\u202a-\u202e\u2066-\u2069]/g, '\ufffd')

/** Quotes a word for the shell, if it needs that. */
export const quoted = (word: string): string => (/^[\w:/.-]*$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`)

const byteUnits = ['B', 'kB', 'MB', 'GB', 'TB', 'PB']

/** Every size that the page shows is in decimal units, limits too, so that any two can be compared. */
export function bytes(count: number): string {
  // From 999.5 on, the rounded value belongs to the next unit.
  const unit = count < 1000 ? 0 : Math.min(Math.floor(Math.log10(count / 0.9995) / 3), byteUnits.length - 1)
  const value = count / 1000 ** unit
  return `${value.toLocaleString(language, { maximumFractionDigits: value < 10 && unit > 0 ? 1 : 0 })} ${byteUnits[unit]}`
}

export const sizeUnits: Record<string, number> = Object.fromEntries(byteUnits.map((unit, power) => [unit, 1000 ** power]))

/** Returns a size for a field: in the largest unit that it reaches, with at most two digits after the point. */
export function inUnit(size: number): { count: number; unit: string } {
  const [unit, each] = Object.entries(sizeUnits).findLast(([, each]) => size >= each) ?? ['B', 1]
  return { count: Number((size / each).toFixed(2)), unit }
}

/** Returns how much of a quota is used. */
export const usedOf = (used: number, limit?: number | null): string =>
  typeof limit === 'number' ? t('quota_of', { used: bytes(used), limit: bytes(limit) }) : t('quota_used', { used: bytes(used) })

export const number = (count: number): string => count.toLocaleString(language)

/** Returns a difference of sizes with its sign. */
export const change = (count: number): string => `${count < 0 ? '−' : '+'}${bytes(Math.abs(count))}`

const dayAndTime = new Intl.DateTimeFormat(language, { dateStyle: 'medium', timeStyle: 'short' })
const timeOnly = new Intl.DateTimeFormat(language, { timeStyle: 'short' })
const dayOnly = new Intl.DateTimeFormat(language, { day: 'numeric', month: 'short', year: 'numeric' })
const dayInUtc = new Intl.DateTimeFormat(language, { day: 'numeric', month: 'short', timeZone: 'UTC' })
const withSeconds = new Intl.DateTimeFormat(language, { hour: '2-digit', minute: '2-digit', second: '2-digit', hourCycle: 'h23' })

export function dateTime(time: string | number): string {
  return dayAndTime.format(new Date(time))
}

/** For a day without a time, like `2026-09-28`, which must not become another one in the local time zone. */
export const utcDay = (day: string): string => dayInUtc.format(new Date(day))

/** Returns the day in local time, as a date field has it. */
export const localDay = (time: Date): string => new Date(time.getTime() - time.getTimezoneOffset() * 60_000).toISOString().slice(0, 10)

const monthOnly = new Intl.DateTimeFormat(language, { month: 'long', year: 'numeric' })
export const month = (ms: number): string => monthOnly.format(ms)

export const timeOfDay = (ms: number): string => timeOnly.format(ms)
export const clock = (ms: number): string => withSeconds.format(ms)

/** A short form for lists: the time if it was today, otherwise the date. */
export function shortDate(text: string): string {
  const date = new Date(text)
  return (date.toDateString() === new Date().toDateString() ? timeOnly : dayOnly).format(date)
}

const DAY_SECONDS = 86_400
const spanUnits: [Word, number][] = [
  ['span_hours', 3600],
  ['span_minutes', 60],
  ['span_seconds', 1],
]

/** Returns a duration in its largest unit. */
export function span(seconds: number): string {
  if (seconds >= 2 * DAY_SECONDS) return t('span_days', { count: Math.round(seconds / DAY_SECONDS) })
  const [word, length] = spanUnits.find(([, length]) => seconds >= length) ?? ['span_seconds', 1]
  return t(word as Word, { count: Math.max(1, Math.round(seconds / length)) })
}
