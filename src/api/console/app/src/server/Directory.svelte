<!-- Tests the servers of the LDAP directory, and shows what it says about a person. Shows nothing without a directory. -->
<script lang="ts">
  import * as ldap from '../api/ldap'
  import { asked } from '../app/asked.svelte'
  import { attempt } from '../folder/actions'
  import Button from '../ui/Button.svelte'
  import Card from '../ui/Card.svelte'
  import Field from '../ui/Field.svelte'
  import Notice from '../ui/Notice.svelte'
  import Row from '../ui/Row.svelte'
  import ShortForm from '../ui/ShortForm.svelte'
  import { diagnosis, t } from '../words/words'

  const servers = asked(ldap.servers)
  let name = $state('')
  let isAsking = $state(false)
  let last = $state.raw<{ user: string; answer: ldap.Checked } | null>(null)

  async function check() {
    if (isAsking) return
    const user = name.trim()
    isAsking = true
    last = null
    const answer = await attempt(() => ldap.check(user || undefined))
    if (answer) last = { user, answer }
    isAsking = false
  }

  const listed = (names: string[]) => names.join(', ') || '–'
</script>

{#if servers.value?.length}
  <Card title={t('ldap')}>
    <p>{t('ldap_text')}</p>
    <ShortForm submit={check}>
      <Field label={t('ldap_name')} autocomplete="off" autocapitalize="none" spellcheck={false} bind:value={name} />
      <Button type="submit">{t('ldap_check')}</Button>
    </ShortForm>
    <div aria-live="polite">
      {#if isAsking}<p>{t('loading')}</p>{/if}
      {#if last}
        {const { person, problem } = $derived(last.answer)}
        <ul>
          {#each last.answer.servers as server, place (place)}
            <Row name={server.url} note={server.problem ? '' : t('ldap_works')}>
              {#snippet about()}{#if server.problem}<Notice tone="warn">{diagnosis(server)}</Notice>{/if}{/snippet}
            </Row>
          {/each}
          {#if person}
            <Row name={person.name} marks={[t(`ldap_access_${person.access}`)]} note={[person.dn, person.mail].filter(Boolean).join(' · ')}>
              {#snippet about()}
                <p>{t('ldap_groups', { names: listed(person.groups) })}</p>
                <p>{t('ldap_teams', { names: listed(person.teams) })}</p>
                <p>{person.user ? t('ldap_user', { name: person.user }) : t('ldap_no_user')}</p>
              {/snippet}
            </Row>
          {/if}
        </ul>
        {#if last.user && !person}<Notice tone="warn">{problem ? diagnosis(last.answer) : t('ldap_nobody', { name: last.user })}</Notice>{/if}
      {/if}
    </div>
  </Card>
{/if}
