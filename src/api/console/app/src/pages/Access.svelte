<!-- The access keys of the user, and the IAM users, groups and managed policies of the account. -->
<script lang="ts">
  import PolicyDialog from '../access/PolicyDialog.svelte'
  import { isName } from '../access/rights'
  import { accessKeys } from '../api/account'
  import { buckets } from '../api/buckets'
  import * as iam from '../api/iam'
  import { asked } from '../app/asked.svelte'
  import { accessAddress, router } from '../app/route.svelte'
  import { attempt } from '../folder/actions'
  import AccessKeys from '../panels/AccessKeys.svelte'
  import Button from '../ui/Button.svelte'
  import Card from '../ui/Card.svelte'
  import Confirm, { type Question } from '../ui/Confirm.svelte'
  import Field from '../ui/Field.svelte'
  import Page from '../ui/Page.svelte'
  import Row from '../ui/Row.svelte'
  import ShortForm from '../ui/ShortForm.svelte'
  import Waiting from '../ui/Waiting.svelte'
  import { dateTime, t } from '../words/words'

  /** Limit of each list, and the number of items from which there is a field to find one. */
  const SHOWN_MAX = 100
  const MANY = 12
  const lists = asked(async () => {
    const [User, Group, policies] = await Promise.all([iam.list('User'), iam.list('Group'), iam.policies()])
    return { User, Group, policies }
  })
  const own = asked(buckets)
  let filter = $state('')
  let typed = $state({ User: '', Group: '' })
  let tried = $state({ User: false, Group: false })
  /** The policy in the dialog. A new one has neither field. */
  let edited = $state.raw<{ policy?: iam.OwnPolicy; document?: string } | null>(null)
  let question = $state.raw<Question | null>(null)

  const found = <T extends { name: string }>(items: T[]) => items.filter(({ name }) => name.toLowerCase().includes(filter.trim().toLowerCase()))

  async function create(kind: 'User' | 'Group') {
    const name = typed[kind].trim()
    tried[kind] = true
    if (isName(name) && (await attempt(() => iam.create({ kind, name })))) router.go(accessAddress(kind, name))
  }

  const edit = (policy: iam.OwnPolicy) => attempt(async () => (edited = { policy, document: await iam.documentOf(policy) }))

  async function save(policy: iam.InlinePolicy) {
    await (edited?.policy ? iam.changePolicy(edited.policy, policy.document) : iam.createPolicy(policy))
    await lists.ask()
  }

  function remove(policy: iam.OwnPolicy) {
    const text = policy.attachments > 0 ? t('policy_delete_used', { count: policy.attachments }) : t('policy_delete_unused')
    question = { title: t('iam_delete_sure', { name: policy.name }), text, action: t('delete'), danger: true, run: () => iam.removePolicy(policy).finally(lists.ask) }
  }
</script>

{#snippet more(count: number)}
  {#if count === 0}<p class="note">{filter.trim() ? t('search_none', { query: filter }) : t('none_yet')}</p>{/if}
  {#if count > SHOWN_MAX}<p class="note">{t('server_more', { count: count - SHOWN_MAX })}</p>{/if}
{/snippet}

<Page title={t('nav_access')}>
  <div class="columns">
    <Card title={t('access_title')}>
      <p>{t('access_text')}</p>
      <AccessKeys door={accessKeys} buckets={own.value?.map(({ name }) => name) ?? []} />
      <p><a href="/connect" onclick={router.follow}>{t('access_connect')}</a></p>
    </Card>
    <div class="iam">
      <Waiting answer={lists} />
      {#if lists.value}
        {const policies = $derived(found(lists.value.policies))}
        {#if filter || Object.values(lists.value).flat().length >= MANY}<Field label={t('iam_find')} type="search" bind:value={filter} />{/if}
        {#each ['User', 'Group'] as const as kind (kind)}
          {const items = $derived(found(lists.value[kind]))}
          <Card title={t(`iam_${kind}s`)}>
            {#if kind === 'User'}<p>{t('iam_text')}</p>{/if}
            <p>{t(`iam_${kind}s_text`)}</p>
            {#if items.length > 0}
              <ul>
                {#each items.slice(0, SHOWN_MAX) as { name, created } (name)}
                  <Row {name} address={accessAddress(kind, name)} note={t('access_since', { date: dateTime(created) })} />
                {/each}
              </ul>
            {/if}
            {@render more(items.length)}
            <ShortForm submit={() => create(kind)}>
              <Field
                label={t(`iam_${kind}_name`)}
                required
                maxlength={64}
                autocomplete="off"
                autocapitalize="none"
                spellcheck={false}
                problem={tried[kind] && !isName(typed[kind].trim()) ? t('iam_name_rule') : ''}
                bind:value={typed[kind]}
              />
              <Button type="submit">{t(`iam_${kind}_create`)}</Button>
            </ShortForm>
          </Card>
        {/each}
        <Card title={t('policies')}>
          <p>{t('policies_text')}</p>
          {#if policies.length > 0}
            <ul>
              {#each policies.slice(0, SHOWN_MAX) as policy (policy.arn)}
                <Row name={policy.name} note={policy.attachments > 0 ? t('policy_used', { count: policy.attachments }) : t('policy_unused')}>
                  <Button aria-label={t('server_edit_user', { name: policy.name })} onclick={() => edit(policy)}>{t('server_edit')}</Button>
                  <Button danger aria-label={t('user_delete_of', { name: policy.name })} onclick={() => remove(policy)}>{t('delete')}</Button>
                </Row>
              {/each}
            </ul>
          {/if}
          {@render more(policies.length)}
          <div><Button onclick={() => (edited = {})}>{t('policy_new')}</Button></div>
        </Card>
      {/if}
    </div>
  </div>
</Page>

{#if edited}
  <PolicyDialog
    title={edited.policy?.name ?? t('policy_new')}
    policy={edited.policy && { name: edited.policy.name, document: edited.document ?? '' }}
    taken={lists.value?.policies.map(({ name }) => name) ?? []}
    {save}
    close={() => (edited = null)}
  />
{/if}
{#if question}<Confirm {question} close={() => (question = null)} />{/if}

<style>
  .columns {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(min(100%, 28rem), 1fr));
    align-items: start;
    gap: var(--gap-3);
    max-width: 92rem;
  }
  .iam {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    gap: var(--gap-3);
  }
  .note {
    color: var(--ink-soft);
  }
</style>
