<!-- The outbox, what the mail server has refused, and a test. It shows nothing on a server that sends no mail. -->
<script lang="ts">
  import * as api from '../api/mail'
  import { asked } from '../app/asked.svelte'
  import { toasts } from '../app/toasts.svelte'
  import { attempt } from '../folder/actions'
  import { addressInput } from '../ui/address'
  import Button from '../ui/Button.svelte'
  import Card from '../ui/Card.svelte'
  import Field from '../ui/Field.svelte'
  import Notice from '../ui/Notice.svelte'
  import Row from '../ui/Row.svelte'
  import ShortForm from '../ui/ShortForm.svelte'
  import { dateTime, diagnosis, t } from '../words/words'

  const status = asked(api.status)
  let address = $state('')
  let busy = $state(false)

  async function sendTest() {
    busy = true
    await attempt(async () => {
      await api.sendTest(address.trim())
      toasts.say(t('mail_test_sent', { address }))
    })
    busy = false
    await status.ask()
  }
</script>

{#if status.value?.server}
  {const server = $derived(status.value.server)}
  {const { sent, waiting, refused, problem, refusals } = $derived(status.value)}
  <Card title={t('mail_title')}>
    <p>{t('mail_counts', { server, sent, waiting, refused })}</p>
    {#if problem}<Notice tone="warn">{diagnosis(status.value)}</Notice>{/if}
    <ul>
      {#each refusals as refusal, at (at)}<Row name={diagnosis(refusal)} note={t('mail_refused_at', { date: dateTime(refusal.time_ms) })} />{/each}
    </ul>
    <ShortForm submit={sendTest}>
      <Field label={t('mail_test_to')} {...addressInput} required bind:value={address} />
      <Button type="submit" disabled={busy}>{t('mail_test')}</Button>
    </ShortForm>
  </Card>
{/if}
