<!-- The user's signed-in devices and app passwords. -->
<script lang="ts">
  import * as account from '../api/account'
  import type { AppPassword, CreatedAppPassword, Device } from '../api/types'
  import { toasts } from '../app/toasts.svelte'
  import { attempt } from '../folder/actions'
  import Button from '../ui/Button.svelte'
  import Card from '../ui/Card.svelte'
  import Field from '../ui/Field.svelte'
  import NewSecrets from '../ui/NewSecrets.svelte'
  import QrCode from '../ui/QrCode.svelte'
  import Row from '../ui/Row.svelte'
  import ShortForm from '../ui/ShortForm.svelte'
  import { dateTime, t } from '../words/words'

  let devices = $state.raw<Device[]>([])
  let passwords = $state.raw<AppPassword[]>([])
  let created = $state.raw<CreatedAppPassword | null>(null)
  let name = $state('')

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
</script>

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
<Card title={t('passwords_title')}>
  <p>{t('passwords_text')}</p>
  {#if created}
    {const password = $derived(created.password ?? '')}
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
