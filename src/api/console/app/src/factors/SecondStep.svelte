<!-- Asks for a passkey or a code, after a right password. -->
<script lang="ts">
  import { knowsPasskeys, offerOf, usePasskey, type Offer } from '../api/factors'
  import type { Second } from '../api/session'
  import Button from '../ui/Button.svelte'
  import Field from '../ui/Field.svelte'
  import Notice from '../ui/Notice.svelte'
  import ShortForm from '../ui/ShortForm.svelte'
  import { t } from '../words/words'
  import { Steps } from './steps.svelte'

  /** `send` repeats the request that was refused with `first`. */
  const { first, send }: { first: Offer; send: (second: Second) => Promise<unknown> } = $props()
  const steps = new Steps()
  let later = $state.raw<Offer | null>(null)
  let otp = $state('')
  const offer = $derived(later ?? first)

  const prove = (second: () => Promise<Second>) =>
    steps.run(async () => {
      try {
        await send(await second())
      } catch (error) {
        later = offerOf(error) ?? later
        otp = ''
        throw error
      }
    })
</script>

{#if offer.passkey_options && knowsPasskeys}
  {const options = $derived(offer.passkey_options)}
  <Button weight="main" onclick={() => prove(async () => ({ passkey: await usePasskey(options) }))}>{t('factor_use_passkey')}</Button>
{/if}
<ShortForm submit={() => prove(async () => ({ otp }))}>
  <Field label={offer.authenticator ? t('factor_any_code') : t('factor_recovery_code')} name="otp" autocomplete="one-time-code" autocapitalize="none" spellcheck="false" required autofocus bind:value={otp} />
  <Button type="submit">{t('factor_continue')}</Button>
</ShortForm>
{#if steps.problem}<Notice>{steps.problem}</Notice>{/if}
