<!-- The user's own mail address, language and kinds of mail. -->
<script lang="ts">
  import { offerOf, type Offer } from '../api/factors'
  import * as api from '../api/mail'
  import type { Second } from '../api/session'
  import { session } from '../app/session.svelte'
  import { toasts } from '../app/toasts.svelte'
  import SecondStep from '../factors/SecondStep.svelte'
  import { attempt } from '../folder/actions'
  import { addressInput } from '../ui/address'
  import Button from '../ui/Button.svelte'
  import Card from '../ui/Card.svelte'
  import Choice from '../ui/Choice.svelte'
  import Dialog from '../ui/Dialog.svelte'
  import Field from '../ui/Field.svelte'
  import Notice from '../ui/Notice.svelte'
  import ShortForm from '../ui/ShortForm.svelte'
  import { languages, t } from '../words/words'

  const kinds: api.MailKind[] = ['shares', 'uploads', 'mentions', 'alarms']
  const isAdmin = $derived(session.state.is === 'in' && session.state.admin)
  let settings = $state.raw<api.MailSettings>()
  // During an upgrade, an older machine knows only the ASCII form of an address.
  const current = $derived(settings?.display_address ?? settings?.address)
  const pending = $derived(settings?.display_pending_address ?? settings?.pending_address)
  let address = $state('')
  let password = $state('')
  let offer = $state.raw<Offer | null>(null)
  let language = $state<api.MailLanguage>('en')
  let wanted = $state<api.MailKind[]>([])

  void attempt(async () => {
    const found = await api.settings()
    address = found.display_address ?? found.address ?? ''
    language = found.language
    wanted = kinds.filter((kind) => !found.muted.includes(kind))
    settings = found
  })

  function want(kind: api.MailKind, isWanted: boolean) {
    wanted = isWanted ? [...wanted, kind] : wanted.filter((other) => other !== kind)
  }

  async function changeWith(second?: Second) {
    settings = await api.changeAddress(address.trim(), password, second)
    password = ''
    offer = null
  }

  const changeAddress = () =>
    attempt(() =>
      changeWith().catch((error) => {
        offer = offerOf(error)
        if (!offer) throw error
      }),
    )

  const choose = () =>
    attempt(async () => {
      // A kind that is not shown stays as it is.
      const isMuted = (kind: api.MailKind) => (kind === 'alarms' && !isAdmin ? settings?.muted.includes(kind) : !wanted.includes(kind))
      settings = await api.choose({ language, muted: kinds.filter(isMuted) })
      toasts.say(t('mail_saved'))
    })
</script>

{#if settings?.available}
  <Card title={t('mail_title')}>
    <p>{current ? t(settings.managed ? 'mail_managed' : 'mail_goes_to', { address: current }) : t('mail_no_address')}</p>
    {#if pending}<Notice tone="warn">{t('mail_pending', { address: pending })}</Notice>{/if}
    {#if !settings.managed}
      <ShortForm submit={changeAddress}>
        <Field label={t('mail_address_or_none')} {...addressInput} autocomplete="email" bind:value={address} />
        {#if settings.needs_password}<Field label={t('mail_your_password')} type="password" autocomplete="current-password" required bind:value={password} />{/if}
        <Button type="submit">{t('mail_set_address')}</Button>
      </ShortForm>
    {/if}
    <div role="group" aria-label={t('mail_kinds')}>
      {#each kinds.filter((kind) => isAdmin || kind !== 'alarms') as kind (kind)}
        <label><input type="checkbox" bind:checked={() => wanted.includes(kind), (isWanted) => want(kind, isWanted)} />{t(`mail_kind_${kind}`)}</label>
      {/each}
    </div>
    <ShortForm submit={choose}>
      <Choice label={t('mail_language')} options={languages} bind:value={language} />
      <Button type="submit">{t('mail_save_choices')}</Button>
    </ShortForm>
  </Card>
{:else if settings}
  <Card title={t('mail_title')}>
    <p>{t('mail_not_sent')}</p>
    {#if current}<p>{t('mail_known_as', { address: current })}</p>{/if}
  </Card>
{/if}
{#if offer}<Dialog title={t('mail_set_address')} close={() => (offer = null)}><SecondStep first={offer} send={changeWith} /></Dialog>{/if}

<style>
  p {
    overflow-wrap: anywhere;
  }
  label {
    display: flex;
    align-items: center;
    gap: var(--gap-2);
    min-height: var(--target);
  }
  input {
    accent-color: var(--clay);
  }
</style>
