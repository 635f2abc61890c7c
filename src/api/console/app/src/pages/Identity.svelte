<!-- One IAM user or group: its rights, its groups or members, and the access keys of a user. -->
<script lang="ts">
  import Adder from '../access/Adder.svelte'
  import PolicyDialog from '../access/PolicyDialog.svelte'
  import { aboutDocument, aboutManaged } from '../access/rights'
  import { ApiError } from '../api/http'
  import * as iam from '../api/iam'
  import type { CreatedKey } from '../api/types'
  import { asked } from '../app/asked.svelte'
  import { accessAddress, router } from '../app/route.svelte'
  import { toasts } from '../app/toasts.svelte'
  import { attempt } from '../folder/actions'
  import Button from '../ui/Button.svelte'
  import Card from '../ui/Card.svelte'
  import Confirm, { type Question } from '../ui/Confirm.svelte'
  import Icon from '../ui/Icon.svelte'
  import NewSecrets from '../ui/NewSecrets.svelte'
  import Notice from '../ui/Notice.svelte'
  import Page from '../ui/Page.svelte'
  import Row from '../ui/Row.svelte'
  import Waiting from '../ui/Waiting.svelte'
  import { dateTime, t } from '../words/words'

  const { kind, name }: { kind: 'User' | 'Group'; name: string } = $props()
  const who = $derived({ kind, name })
  const otherKind = $derived(kind === 'User' ? 'Group' : 'User')
  const known = asked(async () => {
    const [inline, attached, memberships, keys, others, policies] = await Promise.all([
      iam.inlinePolicies(who),
      iam.attached(who),
      iam.memberships(who),
      kind === 'User' ? iam.keys(name) : [],
      iam.list(otherKind),
      iam.policies(),
    ])
    return { inline, attached, memberships, keys, others, policies }
  })
  let edited = $state.raw<{ policy?: iam.InlinePolicy } | null>(null)
  let created = $state.raw<CreatedKey | null>(null)
  let question = $state.raw<Question | null>(null)

  const change = (action: () => Promise<unknown>) => attempt(() => action().finally(known.ask))

  function sure(what: string, text: string, run: () => Promise<unknown>) {
    question = { title: t('iam_delete_sure', { name: what }), text, action: t('delete'), danger: true, run }
  }

  async function deleteKey(id: string) {
    await iam.deleteKey(id)
    if (created?.access_key === id) created = null
    await known.ask()
  }

  async function remove() {
    await iam.remove(who).catch(async (error: unknown) => {
      await known.ask()
      throw error
    })
    toasts.say(t('iam_deleted', { name }))
    router.go('/access', { replace: true })
  }
</script>

<Page title={t(`iam_${kind}_of`, { name })}>
  {#snippet actions()}
    <Button onclick={() => router.go('/access')}><Icon name="left" size={18} />{t('iam_all')}</Button>
  {/snippet}
  {#if known.error instanceof ApiError && known.error.code === 'NoSuchEntity'}
    <Notice>{t('iam_missing', { name })}</Notice>
  {:else}
    <Waiting answer={known} />
  {/if}
  {#if known.value}
    {const { inline, attached, memberships, keys, others, policies } = $derived(known.value)}
    <Card title={t('rights')}>
      {#if inline.length + attached.length > 0}
        <ul>
          {#each inline as policy (policy.name)}
            <Row name={policy.name} note={aboutDocument(policy.document)}>
              <Button aria-label={t('server_edit_user', { name: policy.name })} onclick={() => (edited = { policy })}>{t('server_edit')}</Button>
              <Button
                danger
                aria-label={t('user_delete_of', { name: policy.name })}
                onclick={() => sure(policy.name, t('rights_delete_text', { name }), () => iam.deleteInline(who, policy.name).then(known.ask))}
              >
                {t('delete')}
              </Button>
            </Row>
          {/each}
          {#each attached as policy (policy.arn)}
            <Row name={policy.name} note={aboutManaged(policy)}>
              <Button aria-label={t('policy_detach_of', { name: policy.name })} onclick={() => change(() => iam.detach(who, policy.arn))}>{t('policy_detach')}</Button>
            </Row>
          {/each}
        </ul>
      {:else}
        <p>{t(kind === 'Group' ? 'rights_none_group' : memberships.length > 0 ? 'rights_of_groups' : 'rights_none')}</p>
      {/if}
      <div><Button weight="main" onclick={() => (edited = {})}>{t('rights_add')}</Button></div>
      <Adder
        label={t('policy_attach_label')}
        action={t('policy_attach')}
        options={[...policies, ...iam.builtIn].filter(({ arn }) => !attached.some((policy) => policy.arn === arn)).map(({ arn, name }) => [arn, name] as const)}
        add={(arn) => change(() => iam.attach(who, arn))}
      />
    </Card>
    {#if kind === 'User'}
      <Card title={t('access_title')}>
        {#if keys.length > 0}
          <ul>
            {#each keys as { id, enabled, created } (id)}
              <Row name={id} marks={enabled ? [] : [t('server_disabled')]} note={t('access_since', { date: dateTime(created) })}>
                <Button onclick={() => change(() => iam.enableKey(id, !enabled))}>{t(enabled ? 'user_disable' : 'user_enable')}</Button>
                <Button danger aria-label={t('access_delete', { name: id })} onclick={() => sure(id, t('access_delete_text'), () => deleteKey(id))}>{t('delete')}</Button>
              </Row>
            {/each}
          </ul>
        {:else}
          <p>{t('iam_no_keys')}</p>
        {/if}
        {#key created}
          {#if created}<NewSecrets text={t('access_made')} secrets={[[t('access_key'), created.access_key], [t('access_secret'), created.secret_key]]} />{/if}
        {/key}
        <div><Button onclick={() => change(async () => (created = await iam.createKey(name)))}>{t('access_create')}</Button></div>
      </Card>
    {/if}
    <Card title={t(kind === 'User' ? 'iam_Groups' : 'iam_members')}>
      {#if memberships.length > 0}
        <ul>
          {#each memberships as other (other)}
            <Row name={other} address={accessAddress(otherKind, other)} note="">
              <Button aria-label={t('member_remove_user', { name: other })} onclick={() => change(() => iam.leave(who, other))}>{t('member_remove')}</Button>
            </Row>
          {/each}
        </ul>
      {:else}
        <p>{t('none_yet')}</p>
      {/if}
      <Adder
        label={t(`iam_${kind}_join`)}
        action={t('member_add')}
        options={others.filter(({ name }) => !memberships.includes(name)).map(({ name }) => [name, name] as const)}
        add={(other) => change(() => iam.join(who, other))}
      />
    </Card>
    <div><Button danger onclick={() => sure(name, t(`iam_${kind}_delete_text`), remove)}>{t(`iam_${kind}_delete`)}</Button></div>
  {/if}
</Page>

{#if edited}
  <PolicyDialog
    title={edited.policy?.name ?? t('rights_add')}
    policy={edited.policy}
    taken={known.value?.inline.map(({ name }) => name) ?? []}
    save={(policy) => iam.putInline(who, policy).then(known.ask)}
    close={() => (edited = null)}
  />
{/if}
{#if question}<Confirm {question} close={() => (question = null)} />{/if}
