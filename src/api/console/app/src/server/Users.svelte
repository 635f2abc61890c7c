<!-- All users and their buckets, with their sizes and their growth. -->
<script lang="ts">
  import * as admin from '../api/admin'
  import { asked } from '../app/asked.svelte'
  import FactorDemand from '../factors/FactorDemand.svelte'
  import BucketQuota from '../panels/BucketQuota.svelte'
  import DeleteUser from '../panels/DeleteUser.svelte'
  import Invite from '../panels/Invite.svelte'
  import NewUser from '../panels/NewUser.svelte'
  import Usage from '../panels/Usage.svelte'
  import User from '../panels/User.svelte'
  import Button from '../ui/Button.svelte'
  import Card from '../ui/Card.svelte'
  import Choice from '../ui/Choice.svelte'
  import Dialog from '../ui/Dialog.svelte'
  import Field from '../ui/Field.svelte'
  import Row from '../ui/Row.svelte'
  import Waiting from '../ui/Waiting.svelte'
  import { bytes, change, t, usedOf } from '../words/words'

  /** Limit of each list. Other items can be found by name. */
  const SHOWN_MAX = 100
  const orders = ['size', 'growth', 'name'] as const
  const lists = asked(() => Promise.all([admin.users(), admin.buckets()]))
  let filter = $state('')
  /** The largest first, because this is what fills the disks. */
  let order = $state<(typeof orders)[number]>('size')
  /** Names of the user and of the bucket whose dialog is open. */
  let edited = $state('')
  let opened = $state('')
  let adding = $state(false)
  let inviting = $state(false)
  let removing = $state(false)

  interface Sized {
    name: string
    bytes: number
    growth_bytes?: number
    quota_bytes: number | null
  }

  const buckets = $derived(lists.value?.[1] ?? [])
  const users = $derived.by(() => {
    const sized = new Map(lists.value?.[0].map((user) => [user.name, { ...user, bytes: 0, growth_bytes: 0 }]))
    for (const bucket of buckets) {
      const owner = sized.get(bucket.owner)
      if (!owner) continue
      owner.bytes += bucket.bytes
      owner.growth_bytes += bucket.growth_bytes ?? 0
    }
    return [...sized.values()]
  })

  const rank = (one: Sized) => ({ size: one.bytes, growth: one.growth_bytes ?? 0, name: 0 })[order]
  const inOrder = (one: Sized, other: Sized) => rank(other) - rank(one) || one.name.localeCompare(other.name)
  const isFound = (...names: string[]) => names.some((name) => name.toLowerCase().includes(filter.trim().toLowerCase()))
  const usersFound = $derived(users.filter(({ name }) => isFound(name)).sort(inOrder))
  const bucketsFound = $derived(buckets.filter(({ name, owner }) => isFound(name, owner)).sort(inOrder))
  const user = $derived(users.find(({ name }) => name === edited))
  const bucket = $derived(buckets.find(({ name }) => name === opened))
  const sum = (of: (bucket: admin.Bucket) => number) => buckets.reduce((all, bucket) => all + of(bucket), 0)
  const bucketsOf = (user: admin.User) => buckets.filter(({ owner }) => owner === user.name)

  function used({ bytes: size, quota_bytes: limit, growth_bytes: growth }: Sized): string {
    const now = usedOf(size, limit)
    return growth ? `${now} · ${t('usage_month', { change: change(growth) })}` : now
  }

  const marksOf = ({ admin, enabled }: admin.User) => [...(admin ? [t('server_admin')] : []), ...(enabled ? [] : [t('server_disabled')])]
</script>

{#snippet more(found: unknown[])}
  {#if found.length === 0}<p>{filter.trim() ? t('search_none', { query: filter }) : t('none_yet')}</p>{/if}
  {#if found.length > SHOWN_MAX}<p>{t('server_more', { count: found.length - SHOWN_MAX })}</p>{/if}
{/snippet}

<div>
  <Field label={t('server_filter')} type="search" bind:value={filter} />
  <Choice label={t('server_order')} options={orders.map((name) => [name, t(`server_by_${name}`)] as const)} bind:value={order} />
  <Button onclick={() => (inviting = true)}>{t('invite')}</Button>
  <Button weight="main" onclick={() => (adding = true)}>{t('user_new')}</Button>
</div>
<Waiting answer={lists} />
{#if lists.value}
  <Card title={t('server_users')}>
    <ul>
      {#each usersFound.slice(0, SHOWN_MAX) as user (user.id)}
        <Row name={user.name} marks={marksOf(user)} note={used(user)}>
          <Button aria-label={t('server_edit_user', { name: user.name })} onclick={() => (edited = user.name)}>{t('server_edit')}</Button>
        </Row>
      {/each}
    </ul>
    {@render more(usersFound)}
  </Card>
  <Card title={t('server_buckets')}>
    <p>{t('server_totals', { buckets: buckets.length, objects: sum(({ objects }) => objects), size: bytes(sum((one) => one.bytes)) })}</p>
    <ul>
      {#each bucketsFound.slice(0, SHOWN_MAX) as bucket (bucket.name)}
        <Row name={bucket.name} note="{bucket.owner} · {t('server_objects', { count: bucket.objects })} · {used(bucket)}">
          <Button aria-label={t('server_edit_bucket', { name: bucket.name })} onclick={() => (opened = bucket.name)}>{t('server_edit')}</Button>
        </Row>
      {/each}
    </ul>
    {@render more(bucketsFound)}
  </Card>
  <Card title={t('factor_title')}><FactorDemand /></Card>
{/if}

{#if inviting}<Invite close={() => (inviting = false)} changed={lists.ask} />{/if}
{#if adding}<NewUser close={() => (adding = false)} changed={lists.ask} />{/if}
{#if user && removing}
  <DeleteUser {user} buckets={bucketsOf(user)} close={() => ((edited = ''), (removing = false))} changed={lists.ask} />
{:else if user}
  <User {user} buckets={bucketsOf(user).map(({ name }) => name)} close={() => (edited = '')} changed={lists.ask} remove={() => (removing = true)} />
{:else if bucket}
  <Dialog title={bucket.name} close={() => (opened = '')}>
    <Usage load={() => admin.usage(bucket.owner)} bucket={bucket.name} />
    <BucketQuota {bucket} changed={lists.ask} />
  </Dialog>
{/if}

<style>
  div {
    display: flex;
    flex-wrap: wrap;
    align-items: end;
    justify-content: space-between;
    gap: var(--gap-3);
    max-width: 46rem;
  }
  div :global(.field) {
    flex: 1 1 18rem;
  }
</style>
