<!-- The server for administrators: its state, its users and their buckets. -->
<script lang="ts">
  import * as admin from '../api/admin'
  import { attempt } from '../folder/actions'
  import DeleteUser from '../panels/DeleteUser.svelte'
  import NewUser from '../panels/NewUser.svelte'
  import User from '../panels/User.svelte'
  import Button from '../ui/Button.svelte'
  import Card from '../ui/Card.svelte'
  import Field from '../ui/Field.svelte'
  import Page from '../ui/Page.svelte'
  import Row from '../ui/Row.svelte'
  import { bytes, span, t } from '../words/words'

  /** Limit of each list. Other items can be found by name. */
  const SHOWN_MAX = 100
  let status = $state.raw<admin.Status | null>(null)
  let cluster = $state.raw<admin.Cluster | null>(null)
  let users = $state.raw<admin.User[]>([])
  let buckets = $state.raw<admin.Bucket[]>([])
  let filter = $state('')
  /** Name of the user whose dialog is open. */
  let edited = $state('')
  let adding = $state(false)
  let removing = $state(false)

  const load = () => attempt(async () => ([users, buckets] = await Promise.all([admin.users(), admin.buckets()])))
  void load()
  void attempt(async () => ([status, cluster] = await Promise.all([admin.status(), admin.cluster()])))

  const isFound = (...names: string[]) => names.some((name) => name.toLowerCase().includes(filter.trim().toLowerCase()))
  const usersFound = $derived(users.filter(({ name }) => isFound(name)))
  /** The largest first, because this is what fills the disks. */
  const bucketsFound = $derived(buckets.filter(({ name, owner }) => isFound(name, owner)).sort((a, b) => b.bytes - a.bytes))
  const nodes = $derived(cluster?.nodes.filter(({ state }) => state !== 'removed') ?? [])
  const user = $derived(users.find(({ name }) => name === edited))
  const troubles = $derived([
    ...(status?.problems ?? []),
    ...(status?.failures ?? []),
    ...(status && !status.drive.takes_objects ? [t('server_full')] : []),
    ...(cluster?.groups.some(({ available }) => !available) ? [t('server_cut')] : []),
    ...(status?.safety.volumes_away ? [t('server_away')] : []),
  ])

  function safety({ disks_may_fail: disks, hosts_may_fail: hosts, volumes_moving, bytes_moving, seconds_left, room_bytes }: admin.Status['safety']): string {
    const sentences = [
      disks === 0 ? t('server_fail_none') : t('server_fail_disks', { count: disks }),
      ...(hosts > 0 ? [t('server_fail_hosts', { count: hosts })] : []),
      ...(volumes_moving > 0 ? [t('server_copying', { size: bytes(bytes_moving), left: span(seconds_left) })] : []),
      t('server_room', { size: bytes(room_bytes) }),
    ]
    return sentences.join(' ')
  }

  const bucketsOf = (user: admin.User) => buckets.filter(({ owner }) => owner === user.name)

  function used(user: admin.User): string {
    const sum = bytes(bucketsOf(user).reduce((sum, bucket) => sum + bucket.bytes, 0))
    return user.quota_bytes === null ? t('quota_used', { used: sum }) : t('quota_of', { used: sum, limit: bytes(user.quota_bytes) })
  }

  const marksOfNode = ({ up, state }: admin.Node) => [...(up ? [] : [t('server_down')]), ...(state === 'draining' ? [t('server_draining')] : [])]
  const marksOfUser = ({ admin, enabled }: admin.User) => [...(admin ? [t('server_admin')] : []), ...(enabled ? [] : [t('server_disabled')])]
</script>

{#snippet more(found: unknown[])}
  {#if found.length > SHOWN_MAX}<p>{t('server_more', { count: found.length - SHOWN_MAX })}</p>{/if}
{/snippet}

<Page title={cluster ? t('server_of', { name: cluster.name }) : t('nav_server')}>
  {#snippet actions()}
    <Button weight="main" onclick={() => (adding = true)}>{t('user_new')}</Button>
  {/snippet}
  {#each troubles as trouble (trouble)}<p class="trouble" role="alert">{trouble}</p>{/each}
  <Card title={t('server_nodes')}>
    <ul>
      {#each nodes as node (node.id)}
        <Row name={t('server_node', { id: String(node.id) })} marks={marksOfNode(node)} note={[node.s3_address, node.zone, node.release].filter(Boolean).join(' · ')} />
      {/each}
    </ul>
    {#if status}<p>{safety(status.safety)}</p>{/if}
  </Card>
  <div><Field label={t('server_filter')} type="search" bind:value={filter} /></div>
  <Card title={t('server_users')}>
    <ul>
      {#each usersFound.slice(0, SHOWN_MAX) as user (user.id)}
        <Row name={user.name} marks={marksOfUser(user)} note={used(user)}>
          <Button aria-label={t('server_edit_user', { name: user.name })} onclick={() => (edited = user.name)}>{t('server_edit')}</Button>
        </Row>
      {/each}
    </ul>
    {@render more(usersFound)}
  </Card>
  <Card title={t('server_buckets')}>
    <ul>
      {#each bucketsFound.slice(0, SHOWN_MAX) as bucket (bucket.name)}
        <Row name={bucket.name} note="{bucket.owner} · {t('server_objects', { count: bucket.objects })} · {bytes(bucket.bytes)}" />
      {/each}
    </ul>
    {@render more(bucketsFound)}
  </Card>
</Page>

{#if adding}<NewUser close={() => (adding = false)} changed={load} />{/if}
{#if user && removing}
  <DeleteUser {user} buckets={bucketsOf(user)} close={() => ((edited = ''), (removing = false))} changed={load} />
{:else if user}
  <User {user} buckets={bucketsOf(user).map(({ name }) => name)} close={() => (edited = '')} changed={load} remove={() => (removing = true)} />
{/if}

<style>
  div {
    max-width: 46rem;
  }
  .trouble {
    max-width: 46rem;
    padding: var(--gap-3) var(--gap-4);
    color: var(--danger);
    background: var(--danger-tint);
    border-radius: var(--radius);
  }
</style>
