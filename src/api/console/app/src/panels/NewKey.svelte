<!-- The form for a new access key: its description and, if wanted, its limits. -->
<script lang="ts">
  import { untrack } from 'svelte'
  import type { NewKey } from '../api/types'
  import Button from '../ui/Button.svelte'
  import Choice from '../ui/Choice.svelte'
  import Field from '../ui/Field.svelte'
  import { localDay, t } from '../words/words'
  import BucketChoice from './BucketChoice.svelte'
  import { isBucketName, namesIn } from './limits'

  type Props = { create: (key: NewKey) => Promise<unknown>; buckets: string[]; only: string }
  /** `buckets` are offered. Others can be typed, also those that do not exist yet. `only` is the first suggestion. */
  const { create, buckets, only }: Props = $props()

  const DAY_MS = 86_400_000
  const ends = ['never', 'month', 'quarter', 'year', 'date'] as const
  const days = { month: 30, quarter: 90, year: 365 }
  const asTyped = { autocomplete: 'off', autocapitalize: 'none', spellcheck: false } as const
  const blank = { names: untrack(() => only), prefix: '', readOnly: false, end: 'never' as (typeof ends)[number], date: '' }

  let name = $state(untrack(() => only))
  let isLimited = $state(untrack(() => only !== ''))
  let chosen = $state({ ...blank })
  /** Problems are shown from the first try on, not while the first name is still being typed. */
  let tried = $state(false)
  let input = $state<HTMLInputElement>()

  const names = $derived(namesIn(chosen.names))
  const problem = $derived.by(() => {
    const wrong = names.find((name) => !isBucketName(name))
    if (wrong !== undefined) return t('access_no_bucket', { name: wrong })
    if (chosen.prefix && names.length === 0) return t('access_prefix_needs_bucket')
    return names.length > 0 || chosen.readOnly || chosen.end !== 'never' ? '' : t('access_no_limit')
  })

  /** Nearly all names of objects begin without a slash, so a key for `/2026/` would reach none. */
  const slash = $derived(chosen.prefix.startsWith('/') ? t('access_prefix_slash') : '')

  function expires(): string | undefined {
    if (chosen.end === 'never') return undefined
    // The key works until the end of the chosen day in local time.
    if (chosen.end === 'date') return new Date(`${chosen.date}T23:59:59`).toISOString()
    return new Date(Date.now() + days[chosen.end] * DAY_MS).toISOString()
  }

  async function onsubmit(event: SubmitEvent) {
    event.preventDefault()
    tried = isLimited
    if (isLimited && problem) return input?.focus()
    if (isLimited && slash) return
    const limits = isLimited ? { buckets: names, prefix: chosen.prefix, read_only: chosen.readOnly, expires: expires() } : {}
    if (!(await create({ name: name.trim(), ...limits }))) return
    name = ''
    isLimited = tried = false
    chosen = { ...blank }
  }
</script>

<form {onsubmit}>
  <Field label={t('passwords_name')} required maxlength={100} bind:value={name} />
  <label><input type="checkbox" bind:checked={isLimited} />{t('access_limit')}</label>
  {#if isLimited}
    <fieldset>
      <legend class="only-read-aloud">{t('access_limit')}</legend>
      <BucketChoice label={t('access_buckets')} offered={buckets} problem={tried ? problem : ''} bind:value={chosen.names} bind:input />
      <Field label={t('access_prefix')} {...asTyped} placeholder="2026/" problem={slash} bind:value={chosen.prefix} />
      <label><input type="checkbox" bind:checked={chosen.readOnly} />{t('access_read_only')}</label>
      <div>
        <Choice label={t('share_expires')} options={ends.map((end) => [end, t(`access_end_${end}`)] as const)} bind:value={chosen.end} />
        {#if chosen.end === 'date'}
          <Field label={t('access_last_day')} type="date" required min={localDay(new Date())} max="9999-12-31" bind:value={chosen.date} />
        {/if}
      </div>
    </fieldset>
  {/if}
  <Button type="submit">{t('access_create')}</Button>
</form>

<style>
  form {
    display: grid;
    grid-template-columns: 1fr auto;
    align-items: center;
    gap: var(--gap-3);
  }
  form > :global(.field),
  fieldset {
    grid-column: 1 / -1;
  }
  form > :global(button) {
    grid-column: 2;
  }
  fieldset {
    display: grid;
    gap: var(--gap-3);
    min-width: 0;
    margin: 0;
    padding: 0 0 0 var(--gap-4);
    border: 0;
    border-inline-start: 2px solid var(--line);
  }
  label {
    display: flex;
    align-items: center;
    gap: var(--gap-2);
    min-height: var(--target);
    accent-color: var(--clay);
  }
  div {
    display: flex;
    flex-wrap: wrap;
    align-items: end;
    gap: var(--gap-3);
  }
  div > :global(*) {
    flex: 1 1 10rem;
  }
</style>
