// The parts of the settings of an account, for their page and for the account's menu.
import type { AccountTab } from '../app/route.svelte'
import type { IconName } from '../ui/icons'
import type { Word } from '../words/words'

export const accountTabs: { tab: AccountTab; address: string; word: Word; icon: IconName }[] = [
  { tab: 'password', address: '/settings/password', word: 'password_title', icon: 'key' },
  { tab: 'factors', address: '/settings/factors', word: 'account_factors', icon: 'shield' },
  { tab: 'mail', address: '/settings/mail', word: 'account_mail', icon: 'mail' },
  { tab: 'devices', address: '/devices', word: 'nav_devices', icon: 'device' },
]
