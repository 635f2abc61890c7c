<!-- The buckets of a MinIO user: those that their policies let them list, and those that they have opened by name. -->
<script lang="ts">
  import { untrack } from 'svelte'
  import * as api from '../api/buckets'
  import { bucketAddress } from '../app/route.svelte'
  import { keepOpened, opened, parsePlace } from '../folder/opened'
  import OpenBucket from '../panels/OpenBucket.svelte'
  import Button from '../ui/Button.svelte'
  import Card from '../ui/Card.svelte'
  import Field from '../ui/Field.svelte'
  import IconButton from '../ui/IconButton.svelte'
  import Jar from '../ui/Jar.svelte'
  import Page from '../ui/Page.svelte'
  import Row from '../ui/Row.svelte'
  import { inWords } from '../words/errors'
  import { t } from '../words/words'

  const { user }: { user: string } = $props()
  /** From this number on, there is a field to find one. */
  const MANY = 12
  let names = $state.raw<string[] | null>(null)
  let places = $state.raw(untrack(() => opened(user)))
  let error = $state.raw<unknown>(null)
  let filter = $state('')
  let opening = $state(false)

  const found = $derived(names?.filter((name) => name.includes(filter.trim().toLowerCase())) ?? [])

  void load()
  async function load() {
    error = null
    try {
      names = (await api.allBuckets()).permitted ?? []
    } catch (reason) {
      error = reason
    }
  }

  function remember(place: string) {
    const { name, folder } = parsePlace(place)
    if (folder || !names?.includes(name)) keepOpened(user, [place, ...places])
  }
</script>

<Page title={t('nav_buckets')}>
  {#snippet actions()}<Button onclick={() => (opening = true)}>{t('bucket_open')}</Button>{/snippet}
  {#if error}
    <p role="alert">{inWords(error)} <Button onclick={load}>{t('try_again')}</Button></p>
  {:else if !names}
    <p role="status">{t('loading')}</p>
  {:else if names.length + places.length === 0}
    <div class="none">
      <Jar size={64} />
      <p>{t('buckets_none_permitted')}</p>
    </div>
  {:else}
    {#if names.length >= MANY}<Field label={t('buckets_find')} type="search" bind:value={filter} />{/if}
    <Card>
      <ul>
        {#each found as name (name)}<Row {name} address={bucketAddress(name)} note="" />{/each}
        {#if filter && found.length === 0}<li>{t('buckets_not_found', { name: filter })}</li>{/if}
        {#each places as place (place)}
          <Row name={place.slice(0, -1)} address={parsePlace(place).address} note="">
            <IconButton icon="close" label={t('bucket_forget', { name: place.slice(0, -1) })} onclick={() => (places = keepOpened(user, places.filter((other) => other !== place)))} />
          </Row>
        {/each}
      </ul>
    </Card>
  {/if}
</Page>

{#if opening}<OpenBucket found={remember} close={() => (opening = false)} />{/if}

<style>
  .none {
    display: grid;
    justify-items: center;
    gap: var(--gap-3);
    max-width: 32rem;
    margin: var(--gap-6) auto;
    color: var(--ink-soft);
    text-align: center;
  }
</style>
