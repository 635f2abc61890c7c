<!-- What a mailed link opens or, without a token, the form for a forgotten password. Opening it changes nothing. -->
<script lang="ts">
  import * as api from '../api/mail'
  import Button from '../ui/Button.svelte'
  import Field from '../ui/Field.svelte'
  import Jar from '../ui/Jar.svelte'
  import { inWords } from '../words/errors'
  import { t } from '../words/words'

  // Browsers send the fragment to nobody.
  const token = location.hash.slice(1)
  let link = $state.raw<api.MailLink>()
  let user = $state('')
  let password = $state('')
  let problem = $state('')
  let busy = $state(false)
  let isDone = $state(false)
  const step = $derived(token ? link?.kind : 'forgotten')

  async function run(action: () => Promise<unknown>) {
    busy = true
    problem = ''
    await action().catch((error: unknown) => (problem = inWords(error)))
    busy = false
  }

  if (token) void run(async () => (link = await api.openLink(token)))

  function onsubmit(event: SubmitEvent) {
    event.preventDefault()
    void run(async () => {
      await (token ? api.useLink(token, password) : api.forgotten(user.trim()))
      history.replaceState(null, '', location.pathname)
      isDone = true
    })
  }
</script>

<svelte:window onhashchange={() => location.reload()} />

<main>
  <form {onsubmit}>
    <header>
      <Jar size={52} />
      <h1>{step ? t(`mail_${step}_title`) : t('product')}</h1>
    </header>
    {#if step}
      <p role="status">{t(isDone ? `mail_${step}_done` : `mail_${step}_text`, { user: link?.user ?? '', address: link?.display_address ?? link?.address ?? '' })}</p>
      {#if !isDone}
        {#if !link}
          <Field label={t('signin_who')} autocomplete="username" autocapitalize="none" spellcheck="false" required bind:value={user} />
        {:else if link.kind !== 'address'}
          <Field label={t('signin_user')} autocomplete="username" readonly value={link.user} />
          <Field label={t('password_new')} type="password" autocomplete="new-password" required bind:value={password} />
        {/if}
        <Button type="submit" weight="main" disabled={busy}>{t(`mail_${step}_submit`)}</Button>
      {/if}
    {/if}
    {#if problem}<p class="problem" role="alert">{problem}</p>{/if}
    <a href="/">{t('mail_to_sign_in')}</a>
  </form>
</main>

<style>
  main {
    min-height: 100dvh;
    display: grid;
    place-items: center;
    padding: var(--gap-4);
  }
  form {
    width: min(100%, 23rem);
    display: grid;
    gap: var(--gap-4);
    padding: var(--gap-6) var(--gap-5);
    background: var(--surface);
    border: 1px solid var(--line);
    border-radius: var(--radius-large);
    box-shadow: var(--shadow);
    overflow-wrap: anywhere;
  }
  header {
    display: grid;
    justify-items: center;
    gap: var(--gap-2);
    text-align: center;
  }
  .problem {
    color: var(--danger);
    font-size: var(--text-small);
  }
  a {
    display: grid;
    place-items: center;
    min-height: var(--target);
  }
</style>
