<!-- Asks for a fresh proof, and then makes one change of the user's factors. -->
<script lang="ts">
  import * as api from '../api/factors'
  import type { Second } from '../api/session'
  import Button from '../ui/Button.svelte'
  import Dialog from '../ui/Dialog.svelte'
  import Field from '../ui/Field.svelte'
  import Notice from '../ui/Notice.svelte'
  import ShortForm from '../ui/ShortForm.svelte'
  import { t } from '../words/words'
  import Enrol from './Enrol.svelte'
  import RecoveryCodes from './RecoveryCodes.svelte'
  import SecondStep from './SecondStep.svelte'
  import { Steps } from './steps.svelte'

  /** Without a `change`, the user adds a factor. */
  type Props = { user: string; title: string; change?: api.Change; close: () => void }
  const { user, title, change, close }: Props = $props()
  const steps = new Steps()
  let password = $state('')
  let offer = $state.raw<api.Offer | null>(null)
  let ticket = $state.raw<api.Ticket | null>(null)
  let codes = $state.raw<string[]>([])

  async function prove(second?: Second) {
    const given = await api.begin(user, password, second)
    if (!change) {
      ticket = given
      return
    }
    codes = await api.change(given, change)
    if (codes.length === 0) close()
  }

  const begin = () =>
    steps.run(() =>
      prove().catch((error) => {
        offer = api.offerOf(error)
        if (!offer) throw error
      }),
    )
</script>

<Dialog {title} {close}>
  {#if codes.length > 0}
    <RecoveryCodes {codes} done={close} />
  {:else if ticket}
    <Enrol {ticket} done={close} />
  {:else if offer}
    <SecondStep first={offer} send={prove} />
  {:else}
    <ShortForm submit={begin}>
      <Field label={t('password_old')} type="password" autocomplete="current-password" required autofocus bind:value={password} />
      <Button type="submit">{t('factor_continue')}</Button>
    </ShortForm>
    {#if steps.problem}<Notice>{steps.problem}</Notice>{/if}
  {/if}
</Dialog>
