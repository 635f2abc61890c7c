<!-- The mail address of a user, for administrators. It shows nothing on a server that sends no mail. -->
<script lang="ts">
  import * as api from '../api/mail'
  import { sendsMail } from '../api/session'
  import { toasts } from '../app/toasts.svelte'
  import { attempt } from '../folder/actions'
  import { addressInput } from '../ui/address'
  import Button from '../ui/Button.svelte'
  import Field from '../ui/Field.svelte'
  import ShortForm from '../ui/ShortForm.svelte'
  import { t } from '../words/words'

  const { name }: { name: string } = $props()
  let address = $state('')
  let isShown = $state(false)

  void attempt(async () => {
    if (!(await sendsMail())) return
    address = (await api.addressOf(name)) ?? ''
    isShown = true
  })

  const save = () =>
    attempt(async () => {
      await api.setAddress(name, address.trim() || null)
      toasts.say(t('user_saved'))
    })
</script>

{#if isShown}
  <ShortForm submit={save}>
    <Field label={t('mail_address_or_none')} {...addressInput} autocomplete="off" bind:value={address} />
    <Button type="submit">{t('mail_set_address')}</Button>
  </ShortForm>
{/if}
