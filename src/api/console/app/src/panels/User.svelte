<!-- Administration of one user: usage, quota, password, access keys, disabling and deleting. -->
<script lang="ts">
  import { untrack } from 'svelte'
  import * as admin from '../api/admin'
  import { toasts } from '../app/toasts.svelte'
  import FactorDemand from '../factors/FactorDemand.svelte'
  import { attempt } from '../folder/actions'
  import Button from '../ui/Button.svelte'
  import Dialog from '../ui/Dialog.svelte'
  import Field from '../ui/Field.svelte'
  import ShortForm from '../ui/ShortForm.svelte'
  import SizeField from '../ui/SizeField.svelte'
  import { t } from '../words/words'
  import AccessKeys from './AccessKeys.svelte'
  import Usage from './Usage.svelte'
  import UserMail from './UserMail.svelte'

  type Props = { user: admin.User; buckets: string[]; close: () => void; changed: () => Promise<unknown>; remove: () => void }
  const { user, buckets, close, changed, remove }: Props = $props()

  let quota = $state(untrack(() => user.quota_bytes))
  let password = $state('')

  const done = (action: () => Promise<unknown>, text: string) =>
    attempt(async () => {
      await action()
      toasts.say(text)
      await changed()
    })

  const update = (change: admin.UserChange) => done(() => admin.updateUser(user.name, change), t('user_saved'))
  const setQuota = () => update(quota === null ? { remove_quota: true } : { quota_bytes: quota })

  const setPassword = () =>
    done(async () => {
      await admin.updateUser(user.name, { password })
      password = ''
    }, t('password_changed'))
</script>

<Dialog title={user.name} {close}>
  <Usage load={() => admin.usage(user.name)} />
  <ShortForm submit={setQuota}>
    <SizeField label={t('user_quota')} bind:bytes={quota} />
    <Button type="submit">{t('save')}</Button>
  </ShortForm>
  <UserMail name={user.name} />
  <ShortForm submit={setPassword}>
    <Field label={t('password_new')} type="password" autocomplete="new-password" required bind:value={password} />
    <Button type="submit">{t('password_change')}</Button>
  </ShortForm>
  <p class="note">{t('user_password_ends')}</p>
  <h3>{t('factor_title')}</h3>
  <FactorDemand name={user.name} />
  <h3>{t('access_title')}</h3>
  <AccessKeys door={admin.keysOf(user.name)} {buckets} />
  {#if user.name !== 'root'}
    <div>
      <Button onclick={() => update({ enabled: !user.enabled })}>{user.enabled ? t('user_disable') : t('user_enable')}</Button>
      <Button danger onclick={remove}>{t('user_delete')}</Button>
    </div>
  {/if}
</Dialog>

<style>
  h3 {
    font-size: var(--text);
  }
  div {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    justify-content: flex-end;
    gap: var(--gap-2);
  }
  .note {
    font-size: var(--text-small);
    color: var(--ink-soft);
  }
</style>
