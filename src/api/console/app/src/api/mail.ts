// API calls about mail: a person's own settings, mailed links, and those of administrators.
import { call } from './http'
import type { Second } from './session'

export type MailLanguage = 'en' | 'ko'
export type MailKind = 'shares' | 'uploads' | 'mentions' | 'alarms'

/** Each in its own language. */
export const languages = [
  ['en', 'English'],
  ['ko', '한국어'],
] as const

export interface MailSettings {
  available: boolean
  address: string | null
  pending_address: string | null
  managed: boolean
  needs_password: boolean
  language: MailLanguage
  muted: MailKind[]
}

export interface MailLink {
  kind: 'invitation' | 'password' | 'address'
  user: string
  address: string
}

export interface MailStatus {
  server: string | null
  waiting: number
  problem: string | null
  sent: number
  refused: number
  refusals: { time_ms: number; problem: string }[]
}

export interface Invitation {
  address: string
  name?: string
  admin: boolean
  quota_bytes: number | null
  language: MailLanguage
}

export const settings = () => call<MailSettings>('GET', '/account/mail')
export const choose = (choice: { language?: MailLanguage; muted?: MailKind[] }) => call<MailSettings>('POST', '/account/mail', choice)
/** An empty address removes the present one. */
export const changeAddress = (address: string, password: string, second?: Second) => call<MailSettings>('POST', '/account/mail/address', { address, password, ...second })
export const forgotten = (user: string) => call('POST', '/account/mail/forgotten', { user })
export const openLink = (token: string) => call<MailLink>('POST', '/account/mail/link', { token })
export const useLink = (token: string, password: string) => call('POST', '/account/mail/link/use', { token, password })

const ofUser = (name: string) => `/admin/v1/users/${encodeURIComponent(name)}/mail`

export const status = () => call<MailStatus>('GET', '/admin/v1/mail')
export const sendTest = (address: string) => call('POST', '/admin/v1/mail/test', { address })
/** There is a `link` only without a mail server. */
export const invite = (invitation: Invitation) => call<{ name: string; link: string | null }>('POST', '/admin/v1/mail/invitations', invitation)
export const addressOf = async (name: string) => (await call<{ address: string | null }>('GET', ofUser(name))).address
export const setAddress = (name: string, address: string | null) => call('POST', ofUser(name), { address })
