<!-- Creates a user who chooses their own password. Without a mail server, it shows the link to pass on. -->
<script lang="ts">
  import * as api from '../api/mail'
  import { toasts } from '../app/toasts.svelte'
  import { attempt } from '../folder/actions'
  import { addressInput } from '../ui/address'
  import Button from '../ui/Button.svelte'
  import Choice from '../ui/Choice.svelte'
  import Dialog from '../ui/Dialog.svelte'
  import Field from '../ui/Field.svelte'
  import NewSecrets from '../ui/NewSecrets.svelte'
  import SizeField from '../ui/SizeField.svelte'
  import { languages, t } from '../words/words'

  const { close, changed }: { close: () => void; changed: () => Promise<unknown> } = $props()
  let address = $state('')
  let name = $state('')
  let language = $state<api.MailLanguage>(document.documentElement.lang === 'ko' ? 'ko' : 'en')
  let quota = $state<number | null>(null)
  let isAdmin = $state(false)
  let link = $state('')

  function onsubmit(event: SubmitEvent) {
    event.preventDefault()
    void attempt(async () => {
      const invited = await api.invite({ address: address.trim(), name: name.trim() || undefined, admin: isAdmin, quota_bytes: quota, language })
      if (invited.link) link = new URL(invited.link, location.origin).href
      else {
        toasts.say(t('invite_mailed', { address }))
        close()
      }
      await changed()
    })
  }
</script>

<Dialog title={t('invite')} {close}>
  {#if link}
    <NewSecrets text={t('invite_pass_on', { address })} secrets={[[t('invite_link'), link]]} />
  {:else}
    <form {onsubmit}>
      <Field label={t('mail_address')} {...addressInput} required autocomplete="off" bind:value={address} />
      <Field label={t('invite_name')} autocomplete="off" autocapitalize="none" spellcheck="false" bind:value={name} />
      <Choice label={t('mail_language')} options={languages} bind:value={language} />
      <SizeField label={t('user_quota')} bind:bytes={quota} />
      <label><input type="checkbox" bind:checked={isAdmin} />{t('user_admin')}</label>
      <div>
        <Button onclick={close}>{t('cancel')}</Button>
        <Button type="submit" weight="main">{t('invite_submit')}</Button>
      </div>
    </form>
  {/if}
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
