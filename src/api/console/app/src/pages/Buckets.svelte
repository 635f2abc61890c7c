<!-- The buckets of the user, those of their team spaces and of others that they have opened, and a form for a new one. -->
<script lang="ts">
  import { untrack } from 'svelte'
  import { usage } from '../api/account'
  import * as api from '../api/buckets'
  import { pathOf } from '../api/members'
  import * as spaces from '../api/spaces'
  import { bucketAddress, router } from '../app/route.svelte'
  import { attempt } from '../folder/actions'
  import { keepOpened, opened, parsePlace } from '../folder/opened'
  import { shared } from '../folder/shared.svelte'
  import { isBucketName } from '../panels/limits'
  import { marksOf } from '../panels/marks'
  import OpenBucket from '../panels/OpenBucket.svelte'
  import Usage from '../panels/Usage.svelte'
  import Button from '../ui/Button.svelte'
  import Card from '../ui/Card.svelte'
  import Dialog from '../ui/Dialog.svelte'
  import Field from '../ui/Field.svelte'
  import IconButton from '../ui/IconButton.svelte'
  import Jar from '../ui/Jar.svelte'
  import Page from '../ui/Page.svelte'
  import Row from '../ui/Row.svelte'
  import { inWords } from '../words/errors'
  import { bytes, shortDate, t } from '../words/words'

  const { user }: { user: string } = $props()
  /** From this number on, there is a field to find one. */
  const MANY = 12
  let buckets = $state.raw<api.Bucket[] | null>(null)
  let ofSpaces = $state.raw<string[]>([])
  /** The titles of spaces by their buckets, whose names may tell nothing. */
  const titles = $state<Record<string, string>>({})
  const homes = $derived(shared.spaces.map(pathOf).join(' '))
  let error = $state.raw<unknown>(null)
  let filter = $state('')
  let adding = $state(false)
  let opening = $state(false)
  let ofOthers = $state.raw(untrack(() => opened(user)))
  let wish = $state({ name: '', versioning: false, object_lock: false })
  let tried = $state(false)
  let input = $state<HTMLInputElement>()

  const problem = $derived(tried && !isBucketName(wish.name) ? t('bucket_name_rule') : '')
  const found = $derived(buckets?.filter(({ name }) => name.includes(filter.trim().toLowerCase())) ?? [])

  void load()
  async function load() {
    error = null
    try {
      const all = await api.allBuckets()
      buckets = all.buckets
      ofSpaces = all.of_spaces ?? []
    } catch (reason) {
      error = reason
    }
  }

  $effect(() => input?.focus())
  $effect(() => {
    for (const home of homes.split(' ').filter(Boolean)) spaces.account(home).then(({ bucket }) => (titles[bucket] = shared.title(home)), () => {})
  })

  function remember(place: string) {
    const { name } = parsePlace(place)
    if (!ofSpaces.includes(name) && !buckets?.some((own) => own.name === name)) keepOpened(user, [place, ...ofOthers])
  }

  async function create(event: SubmitEvent) {
    event.preventDefault()
    tried = true
    if (!isBucketName(wish.name)) return
    const made = await attempt(async () => (await api.createBucket(wish), true))
    if (made) router.go(bucketAddress(wish.name))
  }
</script>

<Page title={t('nav_buckets')}>
  {#snippet actions()}
    <div class="buttons">
      <Button onclick={() => (opening = true)}>{t('bucket_open')}</Button>
      <Button weight="main" onclick={() => (adding = true)}>{t('bucket_new')}</Button>
    </div>
  {/snippet}
  {#if error}
    <p role="alert">{inWords(error)} <Button onclick={load}>{t('try_again')}</Button></p>
  {/if}
  {#if buckets}
    {#if buckets.every(({ versioning }) => versioning === 'revisions')}
      <div class="none">
        <Jar size={64} />
        <p>{t('buckets_none')}</p>
      </div>
    {/if}
    {#if buckets.length >= MANY}<div class="find"><Field label={t('buckets_find')} type="search" bind:value={filter} /></div>{/if}
    <Card>
      <ul>
        {#each found as bucket (bucket.name)}
          <Row
            name={bucket.name}
            address={bucket.versioning === 'revisions' ? '/drive' : bucketAddress(bucket.name)}
            marks={marksOf(bucket)}
            note="{t('server_objects', { count: bucket.objects })} · {bytes(bucket.bytes)} · {t('bucket_created', { date: shortDate(bucket.created) })}"
          />
        {:else}
          <li>{t('buckets_not_found', { name: filter })}</li>
        {/each}
      </ul>
    </Card>
    {#if ofSpaces.length + ofOthers.length > 0}
      <Card title={t('buckets_of_others')}>
        <ul>
          {#each ofSpaces as name (name)}
            <Row {name} address={bucketAddress(name)} note={titles[name] ? t('space_named', { name: titles[name] }) : ''} />
          {/each}
          {#each ofOthers as place (place)}
            <Row name={place.slice(0, -1)} address={parsePlace(place).address} note="">
              <IconButton icon="close" label={t('bucket_forget', { name: place.slice(0, -1) })} onclick={() => (ofOthers = keepOpened(user, ofOthers.filter((other) => other !== place)))} />
            </Row>
          {/each}
        </ul>
      </Card>
    {/if}
    <Card title={t('usage')}><Usage load={usage} /></Card>
  {:else if !error}
    <p role="status">{t('loading')}</p>
  {/if}
</Page>

{#if opening}<OpenBucket found={remember} close={() => (opening = false)} />{/if}
{#if adding}
  <Dialog title={t('bucket_new')} close={() => (adding = false)}>
    <form onsubmit={create}>
      <Field label={t('bucket_name')} autocomplete="off" autocapitalize="none" spellcheck={false} {problem} bind:value={wish.name} bind:input />
      <label><input type="checkbox" bind:checked={wish.versioning} disabled={wish.object_lock} />{t('bucket_keep_versions')}</label>
      <p>{t('versions_text')}</p>
      <label><input type="checkbox" bind:checked={wish.object_lock} />{t('bucket_allow_locks')}</label>
      <p>{t('bucket_allow_locks_text')}</p>
      <div><Button type="submit" weight="main">{t('bucket_create')}</Button></div>
    </form>
  </Dialog>
{/if}

<style>
  .none {
    display: grid;
    justify-items: center;
    gap: var(--gap-3);
    max-width: 46rem;
    margin: var(--gap-6) 0;
    text-align: center;
    color: var(--ink-soft);
  }
  .none p {
    max-width: 30rem;
  }
  .buttons {
    display: flex;
    gap: var(--gap-2);
  }
  ul > :global(li:first-child) {
    border-top: 0;
  }
  .find {
    max-width: 46rem;
  }
  form {
    display: grid;
    gap: var(--gap-2);
  }
  form p {
    padding-inline-start: 1.6rem;
    font-size: var(--text-small);
    color: var(--ink-soft);
  }
  label {
    display: flex;
    align-items: center;
    gap: var(--gap-2);
    min-height: var(--target-small);
    margin-top: var(--gap-1);
    accent-color: var(--clay);
  }
  form div {
    display: flex;
    justify-content: flex-end;
    margin-top: var(--gap-2);
  }
</style>
