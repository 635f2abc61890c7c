<!-- The user's public keys for SFTP, and how to connect. While SFTP is off, it only lists keys that remain. -->
<script lang="ts">
  import * as account from '../api/account'
  import { asked } from '../app/asked.svelte'
  import { attempt } from '../folder/actions'
  import Button from '../ui/Button.svelte'
  import Card from '../ui/Card.svelte'
  import Command from '../ui/Command.svelte'
  import Field from '../ui/Field.svelte'
  import Row from '../ui/Row.svelte'
  import ShortForm from '../ui/ShortForm.svelte'
  import Waiting from '../ui/Waiting.svelte'
  import { dateTime, quoted, t } from '../words/words'

  const { user }: { user: string } = $props()
  const keys = asked(account.sshKeys)
  let typed = $state('')

  const add = () =>
    attempt(async () => {
      await account.addSshKey(typed.trim())
      typed = ''
      await keys.ask()
    })
  const remove = (id: string) => attempt(() => account.removeSshKey(id).then(keys.ask))
</script>

{#if keys.error}<Waiting answer={keys} />{/if}
{#if keys.value && (keys.value.sftp || keys.value.ssh_keys.length > 0)}
  {const { sftp, ssh_keys } = $derived(keys.value)}
  <Card title={t('ssh_title')}>
    <p>{t(sftp ? 'ssh_text' : 'ssh_off')}</p>
    {#if sftp}
      <Command text="sftp -P {sftp.port} {quoted(user)}@{location.hostname}" />
      <p>{t('ssh_host_keys')}{#each sftp.host_keys as fingerprint (fingerprint)}<code>{fingerprint}</code>{/each}</p>
    {/if}
    <ul>
      {#each ssh_keys as { id, name, algorithm, fingerprint, last_used } (id)}
        <Row {name} marks={[algorithm]} note="{fingerprint} · {t('device_used', { date: last_used ? dateTime(last_used) : t('never') })}">
          <Button danger aria-label={t('factor_remove_named', { name })} onclick={() => remove(id)}>{t('factor_remove')}</Button>
        </Row>
      {/each}
    </ul>
    {#if sftp}
      <ShortForm submit={add}>
        <Field label={t('ssh_key')} placeholder="ssh-ed25519 AAAA… laptop" required autocomplete="off" autocapitalize="none" spellcheck="false" bind:value={typed} />
        <Button type="submit">{t('ssh_add')}</Button>
      </ShortForm>
    {/if}
  </Card>
{/if}

<style>
  code {
    display: block;
    font: var(--text-small) / 1.6 var(--font-mono);
    overflow-wrap: anywhere;
  }
</style>
