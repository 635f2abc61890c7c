<!-- The teams to which a bucket's policy opens it, as fields of a form. -->
<script lang="ts">
  import Button from '../ui/Button.svelte'
  import { t } from '../words/words'
  import NameField from './NameField.svelte'
  import type { TeamAccess } from './settings'

  let { teams = $bindable() }: { teams: TeamAccess[] } = $props()
  const remove = (team: TeamAccess) => (teams = teams.filter((other) => other !== team))
</script>

{#each teams as team (team)}
  <div class="fields">
    <NameField isTeam bind:value={team.name} />
    <label><input type="checkbox" bind:checked={team.writes} />{t('team_writes')}</label>
    <div><Button weight="quiet" danger aria-label={t('member_remove_user', { name: team.name })} onclick={() => remove(team)}>{t('member_remove')}</Button></div>
  </div>
{/each}
<div><Button onclick={() => (teams = [...teams, { name: '', writes: false }])}>{t('team_open_bucket')}</Button></div>
