<!-- The limits on requests and bytes per second of users, access keys and buckets. -->
<script lang="ts">
  import * as admin from '../api/admin'
  import { asked } from '../app/asked.svelte'
  import { attempt } from '../folder/actions'
  import Button from '../ui/Button.svelte'
  import Card from '../ui/Card.svelte'
  import Choice from '../ui/Choice.svelte'
  import Field from '../ui/Field.svelte'
  import Row from '../ui/Row.svelte'
  import ShortForm from '../ui/ShortForm.svelte'
  import Waiting from '../ui/Waiting.svelte'
  import { bytes, t } from '../words/words'

  const MB = 1e6
  const limits = asked(admin.rateLimits)
  const kinds = (['user', 'key', 'bucket'] as const).map((name) => [name, t(`rate_of_${name}`)] as const)
  const blank = { name: '', requests: '', megabytes: '' }
  let kind = $state<admin.RateLimit['kind']>('user')
  let wish = $state({ ...blank })

  /** An empty field means no limit. A field for numbers binds a number, or null once it is emptied. */
  const rate = (typed: string | number | null, unit: number) => (typed === '' || typed === null ? null : Math.round(Number(typed) * unit))

  const set = () =>
    attempt(async () => {
      await admin.setRateLimit({ kind, name: wish.name, requests_per_second: rate(wish.requests, 1), bytes_per_second: rate(wish.megabytes, MB) })
      wish = { ...blank }
      await limits.ask()
    })

  const lift = (limit: admin.RateLimit) =>
    attempt(() => admin.setRateLimit({ kind: limit.kind, name: limit.name, requests_per_second: null, bytes_per_second: null }).then(limits.ask))

  function noteOf(limit: admin.RateLimit): string {
    const parts = [t(`rate_of_${limit.kind}`)]
    if (limit.requests_per_second !== null) parts.push(t('rate_requests_now', { count: limit.requests_per_second }))
    if (limit.bytes_per_second !== null) parts.push(t('rate_bytes_now', { size: bytes(limit.bytes_per_second) }))
    return parts.join(' · ')
  }
</script>

<Card title={t('rates')}>
  <p>{t('rates_text')}</p>
  <Waiting answer={limits} />
  <ul>
    {#each limits.value ?? [] as limit (`${limit.kind} ${limit.name}`)}
      <Row name={limit.name} note={noteOf(limit)}>
        <Button aria-label={t('rate_lift_of', { name: limit.name })} onclick={() => lift(limit)}>{t('rate_lift')}</Button>
      </Row>
    {/each}
  </ul>
  <ShortForm submit={set}>
    <Choice label={t('rate_kind')} options={kinds} bind:value={kind} />
    <Field label={t('rate_name')} autocomplete="off" autocapitalize="none" spellcheck={false} required bind:value={wish.name} />
    <Field label={t('rate_requests')} type="number" min="1" step="1" bind:value={wish.requests} />
    <Field label={t('rate_bytes')} type="number" min="0.001" step="any" bind:value={wish.megabytes} />
    <Button type="submit">{t('rate_set')}</Button>
  </ShortForm>
</Card>
