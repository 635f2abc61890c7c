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
  import { asSet, bytes, t } from '../words/words'

  const spaces = asked(api.list)
  let typed = $state('')
  /** The name of the space whose dialog is open. */
  let opened = $state('')
  let quota = $state<number | null>(null)
  let question = $state.raw<Question | null>(null)

  function open({ name, quota_bytes }: api.Space) {
    quota = quota_bytes
    opened = name
  }

  const create = () =>
    attempt(async () => {
      open(await api.create(typed))
      typed = ''
      await spaces.ask()
    })

  const save = () =>
    attempt(async () => {
      await api.setQuota(opened, quota)
      toasts.say(t('user_saved'))
      await spaces.ask()
    })

  function erase({ name, used_bytes }: api.Space) {
    const run = () => api.erase(name).then(spaces.ask)
    question = { title: t('iam_delete_sure', { name }), text: t('space_delete_text', { size: bytes(used_bytes) }), action: t('delete'), danger: true, run }
  }

  const usage = ({ used_bytes, quota_bytes }: api.Space) =>
    quota_bytes === null ? t('quota_used', { used: bytes(used_bytes) }) : t('quota_of', { used: bytes(used_bytes), limit: asSet(quota_bytes) })
</script>

<Card title={t('spaces')}>
  <p>{t('spaces_text')}</p>
  <ShortForm submit={create}>
    <Field label={t('space_new_name')} required autocomplete="off" autocapitalize="none" bind:value={typed} />
    <Button type="submit" weight="main">{t('space_create')}</Button>
  </ShortForm>
  <Waiting answer={spaces} />
  <ul>
    {#each spaces.value ?? [] as space (space.id)}
      {@const { name } = space}
      <Row {name} marks={space.enabled ? [] : [t('server_disabled')]} note={usage(space)}>
        <Button aria-label={t('space_edit', { name })} onclick={() => open(space)}>{t('edit')}</Button>
        <Button weight="quiet" danger aria-label={t('space_delete', { name })} onclick={() => erase(space)}>{t('delete')}</Button>
      </Row>
    {/each}
  </ul>
</Card>
{#if opened}
  <Dialog title={t('space_named', { name: opened })} close={() => (opened = '')}>
    <Members space={opened} />
    <ShortForm submit={save}>
      <SizeField label={t('user_quota')} bind:bytes={quota} />
      <Button type="submit">{t('save')}</Button>
    </ShortForm>
  </Dialog>
{/if}
{#if question}<Confirm {question} close={() => (question = null)} />{/if}
