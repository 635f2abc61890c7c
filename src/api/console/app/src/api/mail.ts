// API calls about mail: a person's own settings, mailed links, and those of administrators.
import { call } from './http'
import { request, type AdminSchema, type Schema } from './request'
import type { Second } from './session'

export type MailLanguage = Schema['LanguageOfMail']
export type MailKind = Schema['KindOfMail']

export type MailSettings = Schema['MailSettings']
export type MailLink = Schema['MailLink']
export type MailStatus = AdminSchema['MailStatus']
export type Invitation = AdminSchema['Invite'] & { language: MailLanguage }

export const settings = () => request('GET', '/account/mail')
export const choose = (body: Schema['ChooseMail']) => request('POST', '/account/mail', { body })
/** An empty address removes the present one. */
export const changeAddress = (address: string, password: string, second?: Second) => request('POST', '/account/mail/address', { body: { address, password, ...second } })
export const forgotten = (user: string) => request('POST', '/account/mail/forgotten', { body: { user } })
export const openLink = (token: string) => request('POST', '/account/mail/link', { body: { token } })
export const useLink = (token: string, password: string) => request('POST', '/account/mail/link/use', { body: { token, password } })

const ofUser = (name: string) => `/admin/v1/users/${encodeURIComponent(name)}/mail`

export const status = () => call<MailStatus>('GET', '/admin/v1/mail')
export const sendTest = (address: string) => call('POST', '/admin/v1/mail/test', { address } satisfies AdminSchema['Addressee'])
/** There is a `link` only without a mail server. */
export const invite = (invitation: Invitation) => call<AdminSchema['Invited']>('POST', '/admin/v1/mail/invitations', invitation)
export async function addressOf(name: string): Promise<string | null | undefined> {
  const recipient = await call<AdminSchema['MailRecipient']>('GET', ofUser(name))
  return recipient.display_address ?? recipient.address
}
export const setAddress = (name: string, address: string | null) => call('POST', ofUser(name), { address } satisfies AdminSchema['Addressee'])
