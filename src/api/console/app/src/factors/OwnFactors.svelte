<!-- The user's passkeys, authenticator app and recovery codes. -->
<script lang="ts">
  import * as api from '../api/factors'
  import { asked } from '../app/asked.svelte'
  import Button from '../ui/Button.svelte'
  import Card from '../ui/Card.svelte'
  import Row from '../ui/Row.svelte'
  import Waiting from '../ui/Waiting.svelte'
  import { dateTime, t } from '../words/words'
  import ChangeFactors from './ChangeFactors.svelte'

  const { user }: { user: string } = $props()
  const factors = asked(api.factors)
  let open = $state.raw<{ title: string; change?: api.Change } | null>(null)

  function close() {
    open = null
    void factors.ask()
  }
</script>

{#snippet remove(name: string, change: api.Change)}
  {const title = $derived(t('factor_remove_named', { name }))}
  <Button danger aria-label={title} onclick={() => (open = { title, change })}>{t('factor_remove')}</Button>
{/snippet}

<Card title={t('factor_title')}>
  <p>{t('factor_text')}</p>
  <Waiting answer={factors} />
  {#if factors.value}
    {const { authenticator, passkeys, recovery_codes: count } = $derived(factors.value)}
    {#if authenticator || passkeys.length > 0}
      <ul>
        {#each passkeys as { id, name, origin, created } (id)}
          <Row {name} marks={[t('factor_passkey')]} note="{origin} · {dateTime(created)}">{@render remove(name, { action: 'remove_passkey', id })}</Row>
        {/each}
        {#if authenticator}<Row name={t('factor_app')} note="">{@render remove(t('factor_app'), { action: 'remove_authenticator' })}</Row>{/if}
        <Row name={t('factor_codes')} note={t('factor_codes_left', { count })}>
          <Button onclick={() => (open = { title: t('factor_codes_new'), change: { action: 'new_recovery_codes' } })}>{t('factor_codes_new')}</Button>
        </Row>
      </ul>
    {/if}
    <div><Button onclick={() => (open = { title: t('factor_add') })}>{t('factor_add')}</Button></div>
  {/if}
</Card>
{#if open}<ChangeFactors {user} title={open.title} change={open.change} {close} />{/if}
