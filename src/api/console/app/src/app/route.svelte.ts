// Maps the URL to a page. Only the URL stores which page is open.
import { homeOf } from '../api/place'

export type AccountTab = 'password' | 'factors' | 'mail' | 'devices'
export type ServerTab = 'users' | 'teams' | 'cluster' | 'remotes' | 'requests'

/** `folder` is where the search was begun, and `isWithin` limits it to that. The other fields may be empty, too. */
export interface Sought {
  query: string
  kind: string
  time: string
  folder: string
  isWithin: boolean
}

export type Route =
  | { page: 'drive'; path: string }
  | { page: 'search'; sought: Sought }
  /** `folder` is the beginning of its keys: empty, or with a slash at the end. `query` is empty unless it is searched. */
  | { page: 'bucket'; name: string; folder: string; query: string; settings: boolean }
  /** `bucket`: the one that a program will use. Empty for the user's drive. */
  | { page: 'connect'; bucket: string }
  | { page: 'buckets' | 'recent' | 'starred' | 'photos' | 'with-me' | 'shared' | 'mentions' }
  | { page: 'account'; tab: AccountTab }
  /** `home`: the prefix of a team space. Empty for the user's drive. */
  | { page: 'trash'; home: string }
  | { page: 'overview' }
  | { page: 'mail' }
  | { page: 'server'; tab: ServerTab }
  /** `of`: the IAM user or group that is open. */
  | { page: 'access'; of?: { kind: 'User' | 'Group'; name: string } }
  | { page: 'share'; token: string }

export function routeOf(pathname: string, search: string): Route {
  const [, first = '', ...rest] = pathname.split('/').map(decoded)
  switch (first) {
    case 'search': {
      const query = new URLSearchParams(search)
      const text = (name: string) => query.get(name) ?? ''
      return { page: 'search', sought: { query: text('q'), kind: text('kind'), time: text('time'), folder: text('folder'), isWithin: query.has('within') } }
    }
    case 'buckets': {
      const query = new URLSearchParams(search)
      const [name = ''] = rest
      return name ? { page: 'bucket', name, folder: query.get('folder') ?? '', query: query.get('q') ?? '', settings: query.has('settings') } : { page: 'buckets' }
    }
    case 'connect':
      return { page: 'connect', bucket: new URLSearchParams(search).get('bucket') ?? '' }
    case 'trash':
      return { page: 'trash', home: homeOf(new URLSearchParams(search).get('in') ?? '') }
    case 'recent':
    case 'starred':
    case 'photos':
    case 'with-me':
    case 'shared':
    case 'mentions':
    case 'mail':
    case 'overview':
      return { page: first }
    case 'settings':
      return { page: 'account', tab: (['factors', 'mail'] as const).find((tab) => tab === rest[0]) ?? 'password' }
    case 'devices':
      return { page: 'account', tab: 'devices' }
    case 'server':
      return { page: 'server', tab: (['teams', 'cluster', 'remotes', 'requests'] as const).find((tab) => tab === rest[0]) ?? 'users' }
    case 'access': {
      const query = new URLSearchParams(search)
      const [user, group] = [query.get('user'), query.get('group')]
      return { page: 'access', of: user ? { kind: 'User', name: user } : group ? { kind: 'Group', name: group } : undefined }
    }
    case 's':
      return { page: 'share', token: rest[0] ?? '' }
    default:
      return { page: 'drive', path: rest.filter(Boolean).map((name) => `/${name}`).join('') }
  }
}

/** Returns the URL of a folder. Its path begins with a slash; the path of the root is empty. */
export function driveAddress(path: string): string {
  return `/drive${path.split('/').map(encodeURIComponent).join('/')}`
}

/** The folder is in the query, because browsers resolve dots and double slashes in a path, which keys may have. */
export function bucketAddress(name: string, folder = ''): string {
  const query = folder && `?folder=${encodeURIComponent(folder).replaceAll('%2F', '/')}`
  return `/buckets/${encodeURIComponent(name)}${query}`
}

export function bucketSearchAddress(name: string, folder: string, query: string): string {
  return bucketAddress(name, folder) + (query && `${folder ? '&' : '?'}q=${encodeURIComponent(query)}`)
}

export const trashAddress = (home: string): string => (home ? `/trash?in=${home}` : '/trash')

export const settingsAddress = (bucket: string): string => `${bucketAddress(bucket)}?settings`

export const connectAddress = (bucket: string): string => `/connect?bucket=${encodeURIComponent(bucket)}`

export const accessAddress = (kind: 'User' | 'Group', name: string): string => `/access?${kind.toLowerCase()}=${encodeURIComponent(name)}`

export function searchAddress({ query, kind, time, folder, isWithin }: Partial<Sought>): string {
  const fields = Object.entries({ q: query, kind, time, folder, within: isWithin ? '1' : '' })
  return `/search?${new URLSearchParams(fields.flatMap(([name, value]) => (value ? [[name, value]] : [])))}`
}

function decoded(part: string): string {
  try {
    return decodeURIComponent(part)
  } catch {
    return part
  }
}

const previewedNow = () => new URLSearchParams(location.search).get('preview')

/** Returns the URL of the open page with the preview of a file, or without any. */
function withPreview(path: string | null): string {
  const others = [...new URLSearchParams(location.search)].filter(([name]) => name !== 'preview' && name !== 'comments')
  const query = String(new URLSearchParams(path === null ? others : [...others, ['preview', path]]))
  return location.pathname + (query && `?${query.replaceAll('%2F', '/')}`)
}

class Router {
  route = $state.raw<Route>(this.#read())
  /** The path of the file whose preview covers the page. */
  previewed = $state(previewedNow())
  #isGoingBack = false

  constructor() {
    addEventListener('popstate', () => {
      const route = this.#read()
      // The page below a preview keeps its entries and its selection.
      if (JSON.stringify(route) !== JSON.stringify(this.route)) this.route = route
      this.previewed = previewedNow()
      this.#isGoingBack = false
    })
  }

  /** All files that one preview shows share an entry of the history, so that Back closes it. */
  preview(path: string): void {
    if (this.previewed === null) history.pushState('preview', '', withPreview(path))
    else history.replaceState(history.state, '', withPreview(path))
    this.previewed = path
  }

  closePreview = (): void => {
    if (history.state !== 'preview') {
      history.replaceState(null, '', withPreview(null))
      this.previewed = null
    } else if (!this.#isGoingBack) {
      this.#isGoingBack = true
      history.back()
    }
  }

  go(address: string, options: { replace?: boolean } = {}): void {
    history[options.replace ? 'replaceState' : 'pushState'](null, '', address)
    this.route = this.#read()
    this.previewed = previewedNow()
  }

  /** After a sign-in. An address that names a page is kept. */
  land(isAdmin: boolean): void {
    if (isAdmin && location.pathname === '/') this.go('/overview', { replace: true })
  }

  /** For `onclick` of links: handles plain clicks within the page, and leaves all others to the browser. */
  follow = (event: MouseEvent): void => {
    const link = (event.currentTarget as Element).closest('a')
    if (!link || event.button !== 0 || event.metaKey || event.ctrlKey || event.shiftKey || event.altKey) return
    event.preventDefault()
    this.go(link.pathname + link.search)
  }

  #read(): Route {
    return routeOf(location.pathname, location.search)
  }
}

export const router = new Router()
