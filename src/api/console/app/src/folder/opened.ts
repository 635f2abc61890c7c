// The buckets of others that the user has opened by name. No list of the server has them, so the browser keeps one.
import { bucketAddress } from '../app/route.svelte'

const KEPT_MAX = 20
const keyOf = (user: string) => `onggi.opened.${user}`

/** Each is a name with a slash, and maybe a folder: `team/`, `team/inbox/`. */
export const opened = (user: string): string[] => localStorage.getItem(keyOf(user))?.split('\n').filter(Boolean) ?? []

export function keepOpened(user: string, places: string[]): string[] {
  localStorage.setItem(keyOf(user), [...new Set(places)].slice(0, KEPT_MAX).join('\n'))
  return opened(user)
}

/** Takes `team`, `team/inbox` or `s3://team/inbox/`. */
export function parsePlace(text: string): { name: string; folder: string; place: string; address: string } {
  const place = text.trim().replace(/^s3:\/\//, '').replace(/\/?$/, '/')
  const [name, folder] = [place.slice(0, place.indexOf('/')), place.slice(place.indexOf('/') + 1)]
  return { name, folder, place, address: bucketAddress(name, folder) }
}
