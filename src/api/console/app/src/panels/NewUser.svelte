<!-- Creates a user. -->
<script lang="ts">
  import * as admin from '../api/admin'
  import { attempt } from '../folder/actions'
  import Button from '../ui/Button.svelte'
  import Dialog from '../ui/Dialog.svelte'
  import Field from '../ui/Field.svelte'
  import SizeField from '../ui/SizeField.svelte'
  import { t } from '../words/words'

  const { close, changed }: { close: () => void; changed: () => Promise<unknown> } = $props()
  let name = $state('')
  let password = $state('')
  let quota = $state<number | null>(null)
  let isAdmin = $state(false)

  function onsubmit(event: SubmitEvent) {
    event.preventDefault()
    void attempt(async () => {
      await admin.createUser({ name: name.trim(), admin: isAdmin, quota_bytes: quota, password: password || undefined })
      close()
      await changed()
    })
  }
</script>

<Dialog title={t('user_new')} {close}>
  <form {onsubmit}>
    <Field label={t('signin_user')} required autocomplete="off" autocapitalize="none" spellcheck="false" bind:value={name} />
    <Field label={t('user_password')} type="password" autocomplete="new-password" bind:value={password} />
    <SizeField label={t('user_quota')} bind:bytes={quota} />
    <label><input type="checkbox" bind:checked={isAdmin} />{t('user_admin')}</label>
    <div>
      <Button onclick={close}>{t('cancel')}</Button>
      <Button type="submit" weight="main">{t('user_create')}</Button>
    </div>
  </form>
</Dialog>

<style>
  form {
    display: grid;
    gap: var(--gap-3);
  }
  label {
    display: flex;
    align-items: center;
    gap: var(--gap-2);
    min-height: var(--target);
  }
  div {
    display: flex;
    justify-content: flex-end;
    gap: var(--gap-2);
  }
</style>
