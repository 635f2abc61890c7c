// The session of the user who is signed in.
// Invariant: a loaded page belongs to one user. When the session ends, the page is reloaded, so that the next user
// finds nothing of the previous one: no lists, no uploads, no cut entries.
import { tick } from 'svelte'
import * as api from '../api/session'
import { onRefused, rememberCsrf } from '../api/http'
import { forgetShared } from '../upload/shared'
import { router } from './route.svelte'

type State = { is: 'asking' } | { is: 'out' } | { is: 'in'; user: string; admin: boolean; bucketsOnly: boolean } | { is: 'unknown'; error: unknown }

class Session {
  #doubted = false
  /** While it is set, the page stays although the session has ended, until another user signs in. */
  hasUnsavedText = false
  state = $state.raw<State>({ is: 'asking' })

  /** Empty while nobody is signed in. */
  get user(): string {
    return this.state.is === 'in' ? this.state.user : ''
  }

  async ask(): Promise<void> {
    const before = this.state
    try {
      const found = await api.current()
      if (!found && this.hasUnsavedText) return
      if (before.is === 'in' && (before.user !== found?.user || before.bucketsOnly !== !!found.buckets_only)) await this.#end()
      else if (found) this.#enter(found)
      else this.state = { is: 'out' }
    } catch (error) {
      if (before.is !== 'in') this.state = { is: 'unknown', error }
    }
  }

  async signIn(user: string, password: string, second?: api.Second): Promise<void> {
    this.#enter(await api.signIn(user, password, second))
  }

  async signOut(): Promise<void> {
    await api.signOut()
    // The next user must not see the name of a folder in the URL.
    history.replaceState(null, '', '/')
    await this.#end()
  }

  /**
   * Called when the server refuses a call. The cause may be a wrong password in the call, so this asks whether the
   * session has ended or belongs to another user.
   */
  async doubted(): Promise<void> {
    if (this.state.is !== 'in' || this.#doubted) return
    this.#doubted = true
    await this.ask().finally(() => (this.#doubted = false))
  }

  #enter({ user, admin, csrf, buckets_only: bucketsOnly = false }: api.ConsoleSession): void {
    rememberCsrf(csrf)
    router.land(admin)
    this.state = { is: 'in', user, admin, bucketsOnly }
  }

  async #end(): Promise<void> {
    // Remove the content first. Otherwise, the uploads would ask whether to leave the page.
    this.state = { is: 'asking' }
    await Promise.all([tick(), forgetShared()])
    location.reload()
  }
}

export const session = new Session()
onRefused(() => void session.doubted())
