<!-- The users and teams that are members of a shared folder or file, and a form to add one. -->
<script lang="ts">
  import * as members from '../api/members'
  import { homeOf } from '../api/place'
  import * as spaces from '../api/spaces'
  import * as teams from '../api/teams'
  import { router } from '../app/route.svelte'
  import { session } from '../app/session.svelte'
  import { toasts } from '../app/toasts.svelte'
  import { attempt } from '../folder/actions'
  import { shared } from '../folder/shared.svelte'
  import Button from '../ui/Button.svelte'
  import Confirm, { type Question } from '../ui/Confirm.svelte'
  import Row from '../ui/Row.svelte'
  import ShortForm from '../ui/ShortForm.svelte'
  import { t } from '../words/words'
  import NameField from './NameField.svelte'

  type Kind = 'user' | 'team'
  type Member = { kind: Kind; name: string; role: members.MemberRole }

  /** An admin, who need not be a member, names a `space` instead of a path. */
  const { path = '', space }: { path?: string; space?: string } = $props()
  const roles: members.MemberRole[] = $derived(path === homeOf(path) ? ['viewer', 'editor', 'manager'] : ['viewer', 'editor'])
  const kinds: Kind[] = ['user', 'team']
  let list = $state.raw<Member[]>([])
  let question = $state.raw<Question | null>(null)
  const wish = $state<Member>({ kind: 'user', name: '', role: 'viewer' })

  const load = () =>
    attempt(async () => {
      if (space) {
        list = (await spaces.members(space)).map(({ name, team, role }) => ({ kind: team ? 'team' : 'user', name, role }))
        return
      }
      const found = await members.list(path)
      list = [
        ...found.teams.map(({ team, role }): Member => ({ kind: 'team', name: team, role })),
        ...found.members.map(({ user, role }): Member => ({ kind: 'user', name: user, role })),
      ]
    })
  void load()

  const set = ({ kind, name, role }: Member) =>
    space ? spaces.add(space, { name: name.trim(), team: kind === 'team', role }) : (kind === 'team' ? teams.share : members.set)(path, name.trim(), role)

  const add = () =>
    attempt(async () => {
      await set(wish)
      wish.name = ''
      await load()
    })

  async function change(member: Member, select: HTMLSelectElement) {
    const changed = await attempt(() => set({ ...member, role: select.value as members.MemberRole }))
    if (changed) toasts.say(t('user_saved'))
    else select.value = member.role
    // The user may have given up the right to see this list.
    if (!space && homeOf(path)) await shared.load().catch(() => {})
    if (shared.isManaged(path)) await load()
  }

  const drop = ({ kind, name }: Member) => (space ? spaces.remove(space, name, kind === 'team') : (kind === 'team' ? teams.unshare : members.remove)(path, name))

  function remove(member: Member) {
    const isLeaving = !space && path === homeOf(path) && member.kind === 'user' && member.name === session.user
    if (!isLeaving) return attempt(() => drop(member).then(load))
    const run = () => drop(member).then(() => shared.load()).then(() => router.go('/drive'))
    question = { title: t('with_me_leave_sure', { name: shared.title(path) }), text: t('with_me_leave_space'), action: t('with_me_leave'), danger: true, run }
  }
</script>

<div>
  <ShortForm submit={add}>
    <NameField isTeam={wish.kind === 'team'} takesAddress bind:value={wish.name} />
    <select aria-label={t('member_kind')} bind:value={wish.kind}>
      {#each kinds as kind (kind)}<option value={kind}>{t(`member_kind_${kind}`)}</option>{/each}
    </select>
    <select aria-label={t('member_role')} bind:value={wish.role}>
      {#each roles as role (role)}<option value={role}>{t(`member_${role}`)}</option>{/each}
    </select>
    <Button type="submit">{t('member_add')}</Button>
  </ShortForm>
</div>
<ul>
  {#each list as member (`${member.kind} ${member.name}`)}
    {const { kind, name } = $derived(member)}
    <Row {name} marks={kind === 'team' ? [t('member_kind_team')] : []} note="">
      <select aria-label={t('member_role_of', { name })} value={member.role} onchange={(event) => change(member, event.currentTarget)}>
        {#each roles as role (role)}<option value={role}>{t(`member_${role}`)}</option>{/each}
      </select>
      <Button weight="quiet" danger aria-label={t('member_remove_user', { name })} onclick={() => remove(member)}>{t('member_remove')}</Button>
    </Row>
  {/each}
</ul>
{#if question}<Confirm {question} close={() => (question = null)} />{/if}

<style>
  div :global(form .field) {
    flex-basis: 100%;
    min-width: 0;
  }
  ul :global(li .words) {
    flex-basis: 5rem;
    min-width: 0;
  }
  ul:empty {
    display: none;
  }
  select {
    min-height: var(--target);
    padding: 0 var(--gap-2);
    color: var(--ink);
    background: var(--surface);
    border: 1px solid var(--line);
    border-radius: var(--radius);
  }
</style>
