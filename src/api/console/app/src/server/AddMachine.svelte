<!-- Makes a token with which one machine can join, and shows the command for that machine. -->
<script lang="ts">
  import * as api from '../api/cluster'
  import { attempt } from '../folder/actions'
  import Button from '../ui/Button.svelte'
  import Command from '../ui/Command.svelte'
  import Dialog from '../ui/Dialog.svelte'
  import Field from '../ui/Field.svelte'
  import Notice from '../ui/Notice.svelte'
  import ShortForm from '../ui/ShortForm.svelte'
  import { dateTime, quoted, t } from '../words/words'

  const { machineCount, close }: { machineCount: number; close: () => void } = $props()
  let zone = $state('')
  let made = $state.raw<api.JoinToken>()

  const create = () => attempt(async () => (made = await api.createToken(zone.trim())))
  const revoke = ({ id }: api.JoinToken) => attempt(() => api.revokeToken(id).then(close))
  const isLoopback = (address: string) => /^(127\.|localhost:|\[::1\])/.test(address)
</script>

<Dialog title={t('machine_add')} {close}>
  {#if made}
    {const token = $derived(made)}
    {#if isLoopback(token.join)}<Notice tone="warn">{t('join_loopback', { address: token.join })}</Notice>{/if}
    <p role="status">{t('join_run', { date: dateTime(token.expires_ms) })}</p>
    <Command text={`export ONGGI_JOIN_TOKEN=${quoted(token.token)}\nonggi server --join ${quoted(token.join)}`} />
    <p class="note">{t('join_service', { address: token.join })}</p>
    <div>
      <Button danger onclick={() => revoke(token)}>{t('join_revoke')}</Button>
      <Button weight="main" onclick={close} {@attach (button) => button.focus({ preventScroll: true })}>{t('done')}</Button>
    </div>
  {:else}
    <p>{t('join_text')} {machineCount === 1 ? t('join_second') : machineCount === 2 ? t('join_third') : ''}</p>
    <ShortForm submit={create}>
      <Field label={t('join_zone')} placeholder="rack-2" autocomplete="off" autocapitalize="none" spellcheck={false} bind:value={zone} />
      <Button type="submit" weight="main">{t('join_create')}</Button>
    </ShortForm>
  {/if}
</Dialog>

<style>
  .note {
    font-size: var(--text-small);
    color: var(--ink-soft);
    overflow-wrap: anywhere;
  }
  div {
    display: flex;
    justify-content: flex-end;
    gap: var(--gap-2);
  }
</style>
