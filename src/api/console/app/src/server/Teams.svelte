<!-- All teams, and a form to create one. -->
<script lang="ts">
  import * as api from '../api/teams'
  import { asked } from '../app/asked.svelte'
  import { attempt } from '../folder/actions'
  import Button from '../ui/Button.svelte'
  import Card from '../ui/Card.svelte'
  import Confirm, { type Question } from '../ui/Confirm.svelte'
  import Field from '../ui/Field.svelte'
  import Row from '../ui/Row.svelte'
  import ShortForm from '../ui/ShortForm.svelte'
  import Waiting from '../ui/Waiting.svelte'
  import { t } from '../words/words'
  import TeamMembers from './TeamMembers.svelte'

  /** Other teams can be found by name. */
  const SHOWN_MAX = 100
  const teams = asked(api.list)
  let typed = $state('')
  let filter = $state('')
  /** The name of the team whose dialog is open. */
  let opened = $state('')
  let question = $state.raw<Question | null>(null)
  const found = $derived((teams.value ?? []).filter(({ name }) => name.toLowerCase().includes(filter.trim().toLowerCase())))

  const create = () =>
    attempt(async () => {
      opened = (await api.create(typed)).name
      typed = ''
      await teams.ask()
    })

  function erase(name: string) {
    const run = () => api.erase(name).then(teams.ask)
    question = { title: t('iam_delete_sure', { name }), text: t('team_delete_text'), action: t('delete'), danger: true, run }
  }
</script>

<Card title={t('server_tab_teams')}>
  <p>{t('teams_text')}</p>
  <ShortForm submit={create}>
    <Field label={t('team_new_name')} required autocomplete="off" bind:value={typed} />
    <Button type="submit" weight="main">{t('team_create')}</Button>
  </ShortForm>
  <Waiting answer={teams} />
  {#if filter || found.length > SHOWN_MAX}<Field label={t('team_filter')} type="search" bind:value={filter} />{/if}
  <ul>
    {#each found.slice(0, SHOWN_MAX) as { id, name, from_group, member_count } (id)}
      <Row {name} marks={from_group ? [t('team_from_group')] : []} note={t('team_count', { count: member_count })}>
        <Button aria-label={t('team_members_of', { name })} onclick={() => (opened = name)}>{t('team_members')}</Button>
        <Button weight="quiet" danger aria-label={t('team_delete', { name })} onclick={() => erase(name)}>{t('delete')}</Button>
      </Row>
    {/each}
  </ul>
  {#if found.length > SHOWN_MAX}<p>{t('server_more', { count: found.length - SHOWN_MAX })}</p>{/if}
</Card>
{#if opened}<TeamMembers team={opened} changed={teams.ask} close={() => (opened = '')} />{/if}
{#if question}<Confirm {question} close={() => (question = null)} />{/if}
