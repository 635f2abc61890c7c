<!-- The members of a shared folder or file, and a form to add one. -->
<script lang="ts">
  import * as members from '../api/members'
  import { toasts } from '../app/toasts.svelte'
  import { attempt } from '../folder/actions'
  import Button from '../ui/Button.svelte'
  import Field from '../ui/Field.svelte'
  import Row from '../ui/Row.svelte'
  import ShortForm from '../ui/ShortForm.svelte'
  import { t } from '../words/words'

  const { path }: { path: string } = $props()
  const TYPING_MS = 150
  const roles: members.MemberRole[] = ['viewer', 'editor']
  let list = $state.raw<members.Member[]>([])
  let user = $state('')
  let role = $state<members.MemberRole>('viewer')
  let suggested = $state.raw<string[]>([])
  const id = $props.id()

  $effect(() => {
    const [typed, left] = [user.trim(), new AbortController()]
    // Without suggestions, a name can still be typed in full.
    const timer = setTimeout(() => typed && members.suggest(typed, left.signal).then((names) => (suggested = names), () => {}), TYPING_MS)
    return () => {
      clearTimeout(timer)
      left.abort()
    }
  })

  const load = () => attempt(async () => (list = await members.list(path)))
  void load()

  const add = () =>
    attempt(async () => {
      await members.set(path, user.trim(), role)
      user = ''
      await load()
    })

  async function change(member: members.Member, select: HTMLSelectElement) {
    const changed = await attempt(() => members.set(path, member.user, select.value as members.MemberRole))
    if (changed) toasts.say(t('user_saved'))
    else select.value = member.role
    await load()
  }

  const remove = (name: string) =>
    attempt(async () => {
      await members.remove(path, name)
      await load()
    })
</script>

<div>
  <ShortForm submit={add}>
    <Field label={t('member_user')} required autocomplete="off" autocapitalize="none" list={id} bind:value={user} />
    <datalist {id}>{#each suggested as name (name)}<option value={name}></option>{/each}</datalist>
    <select aria-label={t('member_role')} bind:value={role}>
      {#each roles as name (name)}<option value={name}>{t(`member_${name}`)}</option>{/each}
    </select>
    <Button type="submit">{t('member_add')}</Button>
  </ShortForm>
</div>
<ul>
  {#each list as { user, role } (user)}
    <Row name={user} note="">
      <select aria-label={t('member_role_of', { name: user })} value={role} onchange={(event) => change({ user, role }, event.currentTarget)}>
        {#each roles as name (name)}<option value={name}>{t(`member_${name}`)}</option>{/each}
      </select>
      <Button weight="quiet" danger aria-label={t('member_remove_user', { name: user })} onclick={() => remove(user)}>{t('member_remove')}</Button>
    </Row>
  {/each}
</ul>

<style>
  div :global(form .field),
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
