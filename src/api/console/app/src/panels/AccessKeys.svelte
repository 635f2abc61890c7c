<!-- Lists, creates and deletes access keys for S3. -->
<script lang="ts">
  import type { AccessKey, CreatedKey, KeyDoor, NewKey } from '../api/types'
  import { attempt } from '../folder/actions'
  import Button from '../ui/Button.svelte'
  import Confirm, { type Question } from '../ui/Confirm.svelte'
  import NewSecrets from '../ui/NewSecrets.svelte'
  import Row from '../ui/Row.svelte'
  import { dateTime, t } from '../words/words'
  import { indented, inOneLine, limitsOf } from './limits'
  import NewKeyForm from './NewKey.svelte'

  type Props = { door: KeyDoor; buckets: string[]; chosen?: string; made?: (key: CreatedKey, asked: NewKey) => void }
  /** `buckets` are known ones of the user. New keys are limited to the `chosen` one, unless the user decides otherwise. */
  const { door, buckets, chosen = '', made = () => {} }: Props = $props()
  let keys = $state.raw<AccessKey[]>([])
  let created = $state.raw<CreatedKey | null>(null)
  let question = $state.raw<Question | null>(null)

  const load = () => attempt(async () => (keys = await door.list()))
  void load()

  const create = (asked: NewKey) =>
    attempt(async () => {
      created = await door.create(asked)
      made(created, asked)
      await load()
      return created
    })

  function remove({ access_key }: AccessKey, name: string) {
    const run = async () => {
      await door.remove(access_key)
      if (created?.access_key === access_key) created = null
      await load()
    }
    question = { title: t('access_delete_sure', { name }), text: t('access_delete_text'), action: t('delete'), danger: true, run }
  }

  const isExpired = ({ expires }: AccessKey) => !!expires && new Date(expires) <= new Date()
  const marks = (key: AccessKey) => [
    ...(key.enabled ? [] : [t(key.iam_user ? 'server_disabled' : 'access_off')]),
    ...(isExpired(key) ? [t('access_expired')] : []),
    ...(key.made_by ? [t('access_made_by', { name: key.made_by })] : []),
  ]
</script>

<ul>
  {#each keys as key (key.access_key)}
    {const name = $derived(key.name || key.access_key)}
    <Row {name} marks={marks(key)} note="{key.access_key} · {t('access_since', { date: dateTime(key.created) })}">
      {#snippet about()}
        {#if key.policy && !limitsOf(key.policy)}
          <details>
            <summary>{inOneLine(key)}</summary>
            <!-- svelte-ignore a11y_no_noninteractive_tabindex -->
            <pre tabindex="0">{indented(key.policy)}</pre>
          </details>
        {:else}
          <p>{inOneLine(key)}</p>
        {/if}
      {/snippet}
      <Button danger aria-label={t('access_delete', { name })} onclick={() => remove(key, name)}>{t('delete')}</Button>
    </Row>
  {/each}
</ul>
{#key created}
  {#if created}
    <NewSecrets text={t('access_made')} secrets={[[t('access_key'), created.access_key], [t('access_secret'), created.secret_key]]} />
  {/if}
{/key}
<NewKeyForm {create} {buckets} only={chosen} />
{#if question}<Confirm {question} close={() => (question = null)} />{/if}

<style>
  /* Otherwise a policy would make the list wider than the page. */
  ul {
    min-width: 0;
  }
  p,
  details {
    font-size: var(--text-small);
  }
  pre {
    max-height: 20rem;
    margin: var(--gap-2) 0;
    padding: var(--gap-3);
    overflow: auto;
    font-family: var(--font-mono);
    background: var(--surface-sunken);
    border-radius: var(--radius);
  }
</style>
