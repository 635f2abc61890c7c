<!-- Writes a policy: by ticks for buckets and for reading or writing, or as JSON for all that ticks cannot say. -->
<script lang="ts">
  import { untrack } from 'svelte'
  import * as api from '../api/buckets'
  import type { InlinePolicy } from '../api/iam'
  import { asked } from '../app/asked.svelte'
  import BucketChoice from '../panels/BucketChoice.svelte'
  import { indented, isBucketName, namesIn, policyOf } from '../panels/limits'
  import Button from '../ui/Button.svelte'
  import Dialog from '../ui/Dialog.svelte'
  import Field from '../ui/Field.svelte'
  import Notice from '../ui/Notice.svelte'
  import { inWords } from '../words/errors'
  import { t } from '../words/words'
  import { isName, ticksOf } from './rights'

  /** Without a `policy`, a new one is made, whose name must not be `taken`. */
  type Props = { title: string; policy?: InlinePolicy; taken: string[]; save: (policy: InlinePolicy) => Promise<unknown>; close: () => void }
  const { title, policy, taken, save, close }: Props = $props()

  const asTyped = { autocomplete: 'off', autocapitalize: 'none', spellcheck: false } as const
  const before = untrack(() => policy)
  const ticks = before && ticksOf(before.document)
  const buckets = asked(api.buckets)
  let name = $state('')
  let chosen = $state({ all: ticks?.buckets.length === 0, names: ticks?.buckets.join(', ') ?? '', prefix: ticks?.prefix ?? '', readOnly: ticks?.read_only ?? true })
  /** The document, if it was not made by the ticks. */
  let custom = $state(before && !ticks ? indented(before.document) : null)
  let advanced = $state(!!before && !ticks)
  let tried = $state(false)
  let busy = $state(false)
  let refusal = $state('')

  const names = $derived(chosen.all ? [] : namesIn(chosen.names))
  const isChosen = $derived(chosen.all || names.length > 0)
  const document = $derived(custom ?? (isChosen ? JSON.stringify(policyOf({ buckets: names, prefix: chosen.all ? '' : chosen.prefix, read_only: chosen.readOnly }), null, 2) : ''))
  const suggested = $derived.by(() => {
    const base = custom === null ? `${chosen.readOnly ? 'read' : 'write'}-${chosen.all ? 'all' : (names[0] ?? 'bucket')}` : 'custom'
    let free = base
    for (let number = 2; taken.includes(free); number++) free = `${base}-${number}`
    return free
  })
  const problems = $derived.by(() => {
    const wrong = names.find((name) => !isBucketName(name))
    const typed = name.trim()
    return {
      buckets: custom !== null ? '' : wrong !== undefined ? t('access_no_bucket', { name: wrong }) : isChosen ? '' : t('rights_no_bucket'),
      prefix: custom === null && !chosen.all && chosen.prefix.startsWith('/') ? t('access_prefix_slash') : '',
      name: typed && !isName(typed) ? t('iam_name_rule') : taken.includes(typed) ? t('policy_taken') : '',
    }
  })

  async function onsubmit(event: SubmitEvent) {
    event.preventDefault()
    tried = true
    if (busy || Object.values(problems).some(Boolean)) return
    busy = true
    refusal = ''
    try {
      await save({ name: before?.name ?? (name.trim() || suggested), document })
      close()
    } catch (error) {
      refusal = inWords(error)
    }
    busy = false
  }
</script>

<Dialog {title} {close}>
  <form {onsubmit}>
    {#if custom === null}
      <label><input type="checkbox" bind:checked={chosen.all} />{t('rights_all')}</label>
      {#if !chosen.all}
        <BucketChoice label={t('server_buckets')} offered={buckets.value?.map(({ name }) => name) ?? []} problem={tried ? problems.buckets : ''} bind:value={chosen.names} />
        <Field label={t('access_prefix')} {...asTyped} placeholder="2026/" problem={problems.prefix} bind:value={chosen.prefix} />
      {/if}
      <fieldset>
        <legend>{t('member_role')}</legend>
        <label><input type="radio" name="rights" value={true} bind:group={chosen.readOnly} />{t('access_read_only')}</label>
        <label><input type="radio" name="rights" value={false} bind:group={chosen.readOnly} />{t('rights_write')}</label>
      </fieldset>
    {:else}
      <p>{t('rights_by_document')}</p>
      <div><Button onclick={() => (custom = null)}>{t('rights_use_ticks')}</Button></div>
    {/if}
    {#if !before}<Field label={t('policy_name')} {...asTyped} maxlength={110} placeholder={suggested} problem={problems.name} bind:value={name} />{/if}
    <details bind:open={advanced}>
      <summary>{t('setting_advanced')}</summary>
      <textarea aria-label={t('policy_document')} rows="12" spellcheck="false" value={document} oninput={(event) => (custom = event.currentTarget.value)}></textarea>
    </details>
    {#if refusal}<Notice>{refusal}</Notice>{/if}
    <div class="buttons">
      <Button onclick={close}>{t('cancel')}</Button>
      <Button type="submit" weight="main">{t('save')}</Button>
    </div>
  </form>
</Dialog>

<style>
  form {
    display: grid;
    gap: var(--gap-3);
  }
  fieldset {
    margin: 0;
    padding: 0;
    border: 0;
  }
  legend,
  summary {
    padding: 0;
    font-size: var(--text-small);
    font-weight: 550;
    color: var(--ink-soft);
  }
  summary {
    padding: var(--gap-2) 0;
    cursor: pointer;
  }
  label {
    display: flex;
    align-items: center;
    gap: var(--gap-2);
    min-height: var(--target-small);
    accent-color: var(--clay);
  }
  textarea {
    width: 100%;
    padding: var(--gap-3);
    font: var(--text-small) / 1.5 var(--font-mono);
    background: var(--surface-sunken);
    border: 1px solid var(--line-strong);
    border-radius: var(--radius);
  }
  .buttons {
    display: flex;
    justify-content: flex-end;
    gap: var(--gap-2);
  }
</style>
