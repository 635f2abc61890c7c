<!-- The members of a team, and a form to add one. -->
<script lang="ts">
  import * as api from '../api/teams'
  import { asked } from '../app/asked.svelte'
  import { attempt } from '../folder/actions'
  import NameField from '../panels/NameField.svelte'
  import Button from '../ui/Button.svelte'
  import Dialog from '../ui/Dialog.svelte'
  import Field from '../ui/Field.svelte'
  import Row from '../ui/Row.svelte'
  import ShortForm from '../ui/ShortForm.svelte'
  import Waiting from '../ui/Waiting.svelte'
  import { t } from '../words/words'

  const { team, changed, close }: { team: string; changed: () => unknown; close: () => void } = $props()
  /** Other members can be found by name. */
  const SHOWN_MAX = 100
  const members = asked(() => api.members(team))
  let typed = $state('')
  let filter = $state('')
  const found = $derived((members.value ?? []).filter(({ user }) => user.toLowerCase().includes(filter.trim().toLowerCase())))

  const load = () => Promise.all([members.ask(), changed()])
  const remove = (user: string) => attempt(() => api.remove(team, user).then(load))
  const add = () =>
    attempt(async () => {
      await api.add(team, typed.trim())
      typed = ''
      await load()
    })
</script>

<Dialog title={t('team_members_of', { name: team })} {close}>
  <ShortForm submit={add}>
    <NameField isTeam={false} bind:value={typed} />
    <Button type="submit">{t('member_add')}</Button>
  </ShortForm>
  <Waiting answer={members} />
  {#if filter || found.length > SHOWN_MAX}<Field label={t('team_member_filter')} type="search" bind:value={filter} />{/if}
  <ul>
    {#each found.slice(0, SHOWN_MAX) as { user, enabled, from_group } (user)}
      <Row name={user} marks={enabled ? [] : [t('server_disabled')]} note={from_group ? t('team_member_from_group') : ''}>
        <Button weight="quiet" danger aria-label={t('member_remove_user', { name: user })} onclick={() => remove(user)}>{t('member_remove')}</Button>
      </Row>
    {/each}
  </ul>
  {#if found.length > SHOWN_MAX}<p>{t('server_more', { count: found.length - SHOWN_MAX })}</p>{/if}
</Dialog>
