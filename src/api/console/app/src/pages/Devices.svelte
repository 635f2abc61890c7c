<!-- Signed-in devices, app passwords, and the user's own password and second factors. -->
<script lang="ts">
  import * as account from '../api/account'
  import { factors, offerOf, type Offer } from '../api/factors'
  import type { Second } from '../api/session'
  import type { AppPassword, CreatedAppPassword, Device } from '../api/types'
  import { asked } from '../app/asked.svelte'
  import { session } from '../app/session.svelte'
  import { toasts } from '../app/toasts.svelte'
  import OwnFactors from '../factors/OwnFactors.svelte'
  import SecondStep from '../factors/SecondStep.svelte'
  import { attempt } from '../folder/actions'
  import OwnMail from '../panels/OwnMail.svelte'
  import Button from '../ui/Button.svelte'
  import Card from '../ui/Card.svelte'
  import Dialog from '../ui/Dialog.svelte'
  import Field from '../ui/Field.svelte'
  import NewSecrets from '../ui/NewSecrets.svelte'
  import Page from '../ui/Page.svelte'
  import QrCode from '../ui/QrCode.svelte'
  import Row from '../ui/Row.svelte'
  import ShortForm from '../ui/ShortForm.svelte'
  import Waiting from '../ui/Waiting.svelte'
  import { dateTime, t } from '../words/words'

  const { user }: { user: string } = $props()
  let devices = $state.raw<Device[]>([])
  let passwords = $state.raw<AppPassword[]>([])
  let created = $state.raw<CreatedAppPassword | null>(null)
  let name = $state('')
  let old = $state('')
  let next = $state('')
  let offer = $state.raw<Offer | null>(null)
  const source = asked(async () => (await factors()).password)
  // The server cannot tell whether somebody from single sign-on knows a local password.
  let hasLocal = $state(false)

  const load = () =>
    attempt(async () => {
      ;[devices, passwords] = await Promise.all([account.devices(), account.appPasswords()])
    })
  void load()

  const used = (at: string | undefined) => t('device_used', { date: at ? dateTime(at) : t('never') })

  const signOut = (device: Device) =>
    attempt(async () => {
      await account.revokeDevice(device.id)
      toasts.say(t('device_revoked'))
      await load()
    })

  const revoke = (password: AppPassword) =>
    attempt(async () => {
      await account.revokeAppPassword(password.id)
      await load()
    })

  const create = () =>
    attempt(async () => {
      created = await account.createAppPassword(name.trim())
      name = ''
      await load()
    })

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

<Page title={t('nav_devices')}>
  {#snippet actions()}
    <Button onclick={() => attempt(() => session.signOut())}>{t('signout')}</Button>
  {/snippet}
  <Card>
    <p>{t('devices_text')}</p>
    <ul>
      {#each devices as device (device.id)}
        <Row name={device.device} marks={device.current ? [t('device_this')] : []} note={used(device.last_used)}>
          {#if !device.current}<Button danger onclick={() => signOut(device)}>{t('device_revoke')}</Button>{/if}
        </Row>
      {/each}
    </ul>
  </Card>
  <OwnMail />
  <Card title={t('passwords_title')}>
    <p>{t('passwords_text')}</p>
    {#if created}
      {@const password = created.password ?? ''}
      <NewSecrets text={t('passwords_shown', { name: created.name })} secrets={[[t('signin_password'), password]]} />
      <p>{t('passwords_scan')}</p>
      <QrCode text={password} label={t('share_qr')} />
    {/if}
    <ul>
      {#each passwords as password (password.id)}
        <Row name={password.name} note={used(password.last_used)}>
          <Button danger onclick={() => revoke(password)}>{t('passwords_revoke')}</Button>
        </Row>
      {/each}
    </ul>
    <ShortForm submit={create}>
      <Field label={t('passwords_name')} required bind:value={name} />
      <Button type="submit">{t('passwords_create')}</Button>
    </ShortForm>
  </Card>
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
  <OwnFactors {user} changed={load} />
</Page>
{#if offer}<Dialog title={t('password_change')} close={() => (offer = null)}><SecondStep first={offer} send={changeWith} /></Dialog>{/if}
