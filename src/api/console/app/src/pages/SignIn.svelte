<!-- The sign-in. It does not change the URL, so that it leads to the requested page. -->
<script lang="ts">
  import { ApiError } from '../api/http'
  import * as api from '../api/session'
  import { session } from '../app/session.svelte'
  import Button from '../ui/Button.svelte'
  import Field from '../ui/Field.svelte'
  import Jar from '../ui/Jar.svelte'
  import { inWords } from '../words/errors'
  import { managing, t } from '../words/words'

  let user = $state('')
  let password = $state('')
  let problem = $state('')
  let busy = $state(false)
  /** Why a right password was not enough. */
  let refusal = $state.raw<ApiError | null>(null)
  // The password works without this answer.
  const provider = api.provider().catch(() => null)
  const sendsMail = api.sendsMail().catch(() => false)

  function leaveForProvider() {
    location.assign(`/oauth2/provider/sign-in?${new URLSearchParams({ next: location.pathname + location.search })}`)
  }

  async function submit(event: SubmitEvent) {
    event.preventDefault()
    busy = true
    problem = ''
    try {
      await session.signIn(user.trim(), password)
    } catch (error) {
      if (error instanceof ApiError && ['second_factor_required', 'enrolment_required'].includes(error.code)) {
        refusal = error
        return
      }
      const wrong = error instanceof ApiError && error.status === 401
      problem = wrong ? t('signin_wrong') : inWords(error)
      password = ''
    } finally {
      busy = false
    }
  }
</script>

<main>
  {#if refusal}
    <section>
      <h1>{t('product')}</h1>
      {#await managing(import('../factors/AfterPassword.svelte')) then { default: AfterPassword }}<AfterPassword user={user.trim()} {password} {refusal} cancel={() => ((refusal = null), (password = ''))} />{:catch error}<p role="alert">{inWords(error)}</p>{/await}
    </section>
  {:else}
    <form onsubmit={submit}>
      <header>
        <Jar size={52} />
        <h1>{t('product')}</h1>
      </header>
      <Field label={t('signin_who')} name="username" autocomplete="username" autocapitalize="none" spellcheck="false" required bind:value={user} />
      <Field label={t('signin_password')} name="password" type="password" autocomplete="current-password" required bind:value={password} />
      <p class="problem" role="alert">{problem}</p>
      <Button type="submit" weight="main" disabled={busy}>{busy ? t('signin_busy') : t('signin_submit')}</Button>
      {#await sendsMail then isOffered}{#if isOffered}<p class="hint"><a href="/mail">{t('signin_forgotten')}</a></p>{/if}{/await}
      {#await provider then name}
        {#if name}
          <Button onclick={leaveForProvider}>{t('signin_provider', { name })}</Button>
        {:else}
          <p class="hint">{t('signin_hint')}</p>
        {/if}
      {/await}
    </form>
  {/if}
</main>

<style>
  main {
    min-height: 100dvh;
    display: grid;
    place-items: center;
    padding: var(--gap-4);
  }
  form,
  section {
    width: min(100%, 23rem);
    display: grid;
    gap: var(--gap-4);
    padding: var(--gap-6) var(--gap-5);
    background: var(--surface);
    border: 1px solid var(--line);
    border-radius: var(--radius-large);
    box-shadow: var(--shadow);
  }
  header {
    display: grid;
    justify-items: center;
    gap: var(--gap-2);
  }
  .problem {
    color: var(--danger);
    font-size: var(--text-small);
  }
  .problem:empty {
    display: none;
  }
  .hint {
    color: var(--ink-soft);
    font-size: var(--text-small);
    text-align: center;
  }
</style>
