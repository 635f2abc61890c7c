<!-- All team spaces with their quotas and members, and a form to create one. -->
<script lang="ts">
  import * as api from '../api/spaces'
  import { asked } from '../app/asked.svelte'
  import { toasts } from '../app/toasts.svelte'
  import { attempt } from '../folder/actions'
  import Members from '../panels/Members.svelte'
  import Button from '../ui/Button.svelte'
  import Card from '../ui/Card.svelte'
  import Confirm, { type Question } from '../ui/Confirm.svelte'
  import Dialog from '../ui/Dialog.svelte'
  import Field from '../ui/Field.svelte'
  import Row from '../ui/Row.svelte'
  import ShortForm from '../ui/ShortForm.svelte'
  import SizeField from '../ui/SizeField.svelte'
  import Waiting from '../ui/Waiting.svelte'
  import { bytes, t, usedOf } from '../words/words'

  const spaces = asked(api.list)
  let typed = $state('')
  /** The space whose dialog is open. */
  let opened = $state.raw<api.Space | null>(null)
  let title = $state('')
  let quota = $state<number | null>(null)
  let question = $state.raw<Question | null>(null)

  function open(space: api.Space) {
    quota = space.quota_bytes
    title = space.title
    opened = space
  }

  const create = () =>
    attempt(async () => {
      open(await api.create(typed.trim()))
      typed = ''
      await spaces.ask()
    })

  const save = (space: api.Space) =>
    attempt(async () => {
      if (title.trim() !== space.title) await api.setTitle(space.name, title.trim())
      const saved = await api.setQuota(space.name, quota)
      if (opened === space) opened = saved
      toasts.say(t('user_saved'))
      await spaces.ask()
    })

  function erase({ name, title, used_bytes }: api.Space) {
    const run = () => api.erase(name).then(spaces.ask)
    question = { title: t('iam_delete_sure', { name: title }), text: t('space_delete_text', { size: bytes(used_bytes) }), action: t('delete'), danger: true, run }
  }
</script>

<Card title={t('spaces')}>
  <p>{t('spaces_text')}</p>
  <ShortForm submit={create}>
    <Field label={t('space_new_name')} required autocomplete="off" bind:value={typed} />
    <Button type="submit" weight="main">{t('space_create')}</Button>
  </ShortForm>
  <Waiting answer={spaces} />
  <ul>
    {#each spaces.value ?? [] as space (space.id)}
      {const name = $derived(space.title)}
      <Row {name} marks={space.enabled ? [] : [t('server_disabled')]} note={usedOf(space.used_bytes, space.quota_bytes)}>
        <Button aria-label={t('space_edit', { name })} onclick={() => open(space)}>{t('edit')}</Button>
        <Button weight="quiet" danger aria-label={t('space_delete', { name })} onclick={() => erase(space)}>{t('delete')}</Button>
      </Row>
    {/each}
  </ul>
</Card>
{#if opened}
  {const space = $derived(opened)}
  <Dialog title={t('space_named', { name: space.title })} close={() => (opened = null)}>
    <Members space={space.name} />
    <ShortForm submit={() => save(space)}>
      <Field label={t('space_title')} required autocomplete="off" bind:value={title} />
      <SizeField label={t('user_quota')} bind:bytes={quota} />
      <Button type="submit">{t('save')}</Button>
    </ShortForm>
    {#if title.trim() !== space.title}<p>{t('space_rename_text')}</p>{/if}
  </Dialog>
{/if}
{#if question}<Confirm {question} close={() => (question = null)} />{/if}
