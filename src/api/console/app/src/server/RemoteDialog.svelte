<!-- The form that adds a remote, or changes its key and its limit. -->
<script lang="ts">
  import { untrack } from 'svelte'
  import * as api from '../api/remotes'
  import { toasts } from '../app/toasts.svelte'
  import { asTyped } from '../panels/settings'
  import Button from '../ui/Button.svelte'
  import Dialog from '../ui/Dialog.svelte'
  import Field from '../ui/Field.svelte'
  import Notice from '../ui/Notice.svelte'
  import SizeField from '../ui/SizeField.svelte'
  import { inWords } from '../words/errors'
  import { t } from '../words/words'

  const { remote, changed, close }: { remote?: api.Remote; changed: (saved: api.Remote) => Promise<unknown>; close: () => void } = $props()
  const old = untrack(() => remote)
  const wish = $state({
    name: '',
    url: '',
    region: '',
    access_key: old?.access_key ?? '',
    secret_key: '',
    bytes_per_second: old?.bytes_per_second ?? null,
    read_only: old?.read_only ?? false,
  })
  let problem = $state('')
  let busy = $state(false)

  /** Sends only what was changed. */
  function update({ name, bytes_per_second: limit, read_only }: api.Remote) {
    const { access_key, secret_key, bytes_per_second } = wish
    return api.update(name, {
      ...(secret_key && { access_key, secret_key }),
      ...(bytes_per_second !== (limit ?? null) && (bytes_per_second ? { bytes_per_second } : { remove_limit: true })),
      ...(wish.read_only !== read_only && { read_only: wish.read_only }),
    })
  }

  async function onsubmit(event: SubmitEvent) {
    event.preventDefault()
    if (busy) return
    busy = true
    problem = ''
    try {
      const saved = await (old ? update(old) : api.add({ ...wish, region: wish.region || undefined, bytes_per_second: wish.bytes_per_second || undefined }))
      toasts.say(t('user_saved'))
      await changed(saved)
      close()
    } catch (error) {
      problem = inWords(error)
    }
    busy = false
  }
</script>

<Dialog title={old?.name ?? t('remote_add')} {close}>
  <form {onsubmit}>
    {#if !old}
      <Field label={t('remote_name')} {...asTyped} required bind:value={wish.name} />
      <Field label={t('remote_url')} {...asTyped} required type="url" placeholder="https://s3.example.com/bucket" bind:value={wish.url} />
      <Field label={t('remote_region')} {...asTyped} placeholder="us-east-1" bind:value={wish.region} />
    {/if}
    <Field label={t('remote_access_key')} {...asTyped} required bind:value={wish.access_key} />
    <Field label={t(old ? 'remote_new_secret' : 'remote_secret')} type="password" autocomplete="new-password" required={wish.access_key !== old?.access_key} bind:value={wish.secret_key} />
    <SizeField label={t('remote_limit')} unit="MB" bind:bytes={wish.bytes_per_second} />
    <label><input type="checkbox" bind:checked={wish.read_only} />{t('remote_only_read')}</label>
    {#if old?.read_only && !wish.read_only}<Notice tone="warn">{t('remote_writable_warning')}</Notice>{/if}
    {#if problem}<Notice>{problem}</Notice>{/if}
    <div>
      <Button onclick={close}>{t('cancel')}</Button>
      <Button type="submit" weight="main" aria-disabled={busy}>{t(busy ? 'working' : 'save')}</Button>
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
    min-height: var(--target-small);
    accent-color: var(--clay);
  }
  div {
    display: flex;
    justify-content: flex-end;
    gap: var(--gap-2);
  }
</style>
