<!-- The rules of a setting as a list, and the dialog that adds or changes one. -->
<script lang="ts" generics="T extends object">
  import type { Snippet } from 'svelte'
  import * as api from '../api/buckets'
  import { ApiError } from '../api/http'
  import type { XmlNode } from '../api/xmlTree'
  import { toasts } from '../app/toasts.svelte'
  import Button from '../ui/Button.svelte'
  import Confirm, { type Question } from '../ui/Confirm.svelte'
  import Dialog from '../ui/Dialog.svelte'
  import Icon from '../ui/Icon.svelte'
  import IconButton from '../ui/IconButton.svelte'
  import Notice from '../ui/Notice.svelte'
  import Row from '../ui/Row.svelte'
  import { inWords } from '../words/errors'
  import { t } from '../words/words'
  import { edited, rulesIn, withRule, type Rules } from './rules'

  type Props = { bucket: string; title: string; kind: Rules<T>; document: string; changed: () => Promise<unknown>; fields: Snippet<[T]> }
  const { bucket, title, kind, document, changed, fields }: Props = $props()

  const rules = $derived(rulesIn(kind, document))
  /** The rule in the dialog. */
  let open = $state.raw<{ rule: XmlNode; isNew: boolean } | null>(null)
  let typed = $state<T | null>(null)
  let problem = $state('')
  let busy = $state(false)
  let question = $state.raw<Question | null>(null)

  function edit(rule: XmlNode, isNew: boolean) {
    typed = kind.read(rule)
    problem = ''
    open = { rule, isNew }
  }

  /** Reads the setting again, so that what another tool has changed meanwhile is not overwritten. */
  async function change(old?: XmlNode, next?: XmlNode) {
    try {
      const wish = withRule(kind, await api.setting(bucket, kind.setting), old, next)
      if (wish === null) throw new ApiError(409, 'conflict', t('rule_outdated'))
      await api.set(bucket, kind.setting, wish)
      toasts.say(t('user_saved'))
    } finally {
      await changed()
    }
  }

  async function onsubmit(event: SubmitEvent) {
    event.preventDefault()
    if (!open || !typed || busy) return
    problem = kind.problem(typed)
    if (problem) return
    busy = true
    try {
      await change(open.isNew ? undefined : open.rule, edited(kind, open.rule, typed))
      open = null
    } catch (error) {
      problem = inWords(error)
    }
    busy = false
  }

  function remove(rule: XmlNode, name: string) {
    question = { title: t('rule_delete_sure', { name }), text: kind.describe(rule).lines.join(' '), action: t('delete'), danger: true, run: () => change(rule) }
  }
</script>

{#if rules.length > 0}
  <ul>
    {#each rules as rule, index (index)}
      {const { name, isOff, lines } = $derived(kind.describe(rule))}
      <Row {name} marks={isOff ? [t('server_disabled')] : []} note={lines.join(' ')}>
        <IconButton icon="pen" label={t('rule_edit', { name })} onclick={() => edit(rule, false)} />
        <IconButton icon="trash" label={t('rule_delete', { name })} onclick={() => remove(rule, name)} />
      </Row>
    {/each}
  </ul>
{/if}
<div><Button onclick={() => edit(kind.fresh(rules), true)}><Icon name="plus" size={18} />{t('rule_add')}</Button></div>

{#if open && typed}
  <Dialog title={t(open.isNew ? 'rule_new_of' : 'rule_of', { title })} close={() => (open = null)}>
    <form {onsubmit}>
      {@render fields(typed)}
      {#if problem}<Notice>{problem}</Notice>{/if}
      <div class="buttons">
        <Button onclick={() => (open = null)}>{t('cancel')}</Button>
        <Button type="submit" weight="main" aria-disabled={busy}>{t('save')}</Button>
      </div>
    </form>
  </Dialog>
{/if}
{#if question}<Confirm {question} close={() => (question = null)} />{/if}

<style>
  form {
    display: grid;
    gap: var(--gap-3);
  }
  .buttons {
    display: flex;
    justify-content: flex-end;
    gap: var(--gap-2);
  }
</style>
