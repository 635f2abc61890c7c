<!-- Changes the user's own password, or says where it is kept. -->
<script lang="ts">
  import * as account from '../api/account'
  import { factors, offerOf, type Offer } from '../api/factors'
  import type { Second } from '../api/session'
  import { asked } from '../app/asked.svelte'
  import { toasts } from '../app/toasts.svelte'
  import SecondStep from '../factors/SecondStep.svelte'
  import { attempt } from '../folder/actions'
  import Button from '../ui/Button.svelte'
  import Card from '../ui/Card.svelte'
  import Dialog from '../ui/Dialog.svelte'
  import Field from '../ui/Field.svelte'
  import ShortForm from '../ui/ShortForm.svelte'
  import Waiting from '../ui/Waiting.svelte'
  import { t } from '../words/words'

  let old = $state('')
  let next = $state('')
  let offer = $state.raw<Offer | null>(null)
  const source = asked(async () => (await factors()).password)
  // The server cannot tell whether somebody from single sign-on knows a local password.
  let hasLocal = $state(false)

  async function changeWith(second?: Second) {
    await account.changePassword(old, next, second)
    old = next = ''
    offer = null
    toasts.say(t('password_changed'))
  }

  const change = () =>
    attempt(() =>
      changeWith().catch((error) => {
        offer = offerOf(error)
        if (!offer) throw error
      }),
    )
</script>

<Card title={t('password_title')}>
  <Waiting answer={source} />
  {#if source.value === 'directory'}
    <p>{t('password_of_directory')}</p>
  {:else if source.value === 'provider'}
    <p>{t('password_of_provider')}</p>
    <div><Button aria-expanded={hasLocal} onclick={() => (hasLocal = !hasLocal)}>{t('password_also_local')}</Button></div>
  {/if}
  {#if source.value === 'local' || hasLocal}
    <ShortForm submit={change}>
      <Field label={t('password_old')} type="password" autocomplete="current-password" required bind:value={old} />
      <Field label={t('password_new')} type="password" autocomplete="new-password" required bind:value={next} />
      <Button type="submit">{t('password_change')}</Button>
    </ShortForm>
  {/if}
</Card>
{#if offer}<Dialog title={t('password_change')} close={() => (offer = null)}><SecondStep first={offer} send={changeWith} /></Dialog>{/if}
