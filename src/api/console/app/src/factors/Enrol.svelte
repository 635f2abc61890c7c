<!-- Adds a passkey or an authenticator app, and shows the recovery codes that come with a first factor. -->
<script lang="ts">
  import * as api from '../api/factors'
  import { session } from '../app/session.svelte'
  import Button from '../ui/Button.svelte'
  import Field from '../ui/Field.svelte'
  import Notice from '../ui/Notice.svelte'
  import QrCode from '../ui/QrCode.svelte'
  import ShortForm from '../ui/ShortForm.svelte'
  import { t } from '../words/words'
  import RecoveryCodes from './RecoveryCodes.svelte'
  import { Steps } from './steps.svelte'

  /** `added` is called once the factor exists, and `done` once its recovery codes are saved. */
  const { ticket, added, done }: { ticket: api.Ticket; added?: () => void; done: () => void } = $props()
  const steps = new Steps()
  let name = $state('')
  let otp = $state('')
  let password = $state('')
  let codes = $state.raw<string[]>([])

  const add = (change: () => Promise<api.Change>) =>
    steps.run(async () => {
      const made = await change()
      // A first factor ends the session, and the answer has the next one. A reload in between would lose the codes.
      session.hasUnsavedText = true
      try {
        codes = await api.change(ticket, { ...made, ...(ticket.needs_new_password && { new_password: password }) })
        added?.()
        await session.doubted()
      } finally {
        session.hasUnsavedText = false
      }
      if (codes.length === 0) done()
    })
</script>

{#if codes.length > 0}
  <RecoveryCodes {codes} {done} />
{:else}
  {#if ticket.needs_new_password}
    <Notice tone="warn">{t('factor_new_password')}</Notice>
    <Field label={t('password_new')} type="password" autocomplete="new-password" bind:value={password} />
  {/if}
  <h3>{t('factor_passkey')}</h3>
  {#if ticket.passkey_options && api.knowsPasskeys}
    {const options = $derived(ticket.passkey_options)}
    <ShortForm submit={() => add(async () => ({ action: 'add_passkey', name, passkey: await api.createPasskey(options) }))}>
      <Field label={t('factor_passkey_name')} required bind:value={name} />
      <Button type="submit">{t('factor_add_passkey')}</Button>
    </ShortForm>
  {:else}
    <p>{t('factor_no_passkeys')}</p>
  {/if}
  <h3>{t('factor_app')}</h3>
  <p>{t('factor_scan')}</p>
  <QrCode text={ticket.uri} label={t('factor_qr')} />
  <code>{ticket.secret.replace(/.{4}(?=.)/g, '$& ')}</code>
  <ShortForm submit={() => add(async () => ({ action: 'add_authenticator', otp }))}>
    <Field label={t('factor_app_code')} inputmode="numeric" autocomplete="one-time-code" required bind:value={otp} />
    <Button type="submit">{t('factor_add_app')}</Button>
  </ShortForm>
  {#key steps.problem}
    {#if steps.problem}<div {@attach (element) => element.scrollIntoView({ block: 'nearest' })}><Notice>{steps.problem}</Notice></div>{/if}
  {/key}
{/if}

<style>
  h3 {
    font-size: var(--text);
  }
  code {
    font-family: var(--font-mono);
    user-select: all;
  }
</style>
