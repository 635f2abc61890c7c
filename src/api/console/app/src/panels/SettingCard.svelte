<!-- One setting of a bucket: what holds now, a form or a list of rules, and its S3 document for everything else. -->
<script lang="ts" generics="T extends object">
  import { onMount, untrack, type Snippet } from 'svelte'
  import * as api from '../api/buckets'
  import { ApiError } from '../api/http'
  import { toasts } from '../app/toasts.svelte'
  import { attempt } from '../folder/actions'
  import Button from '../ui/Button.svelte'
  import Card from '../ui/Card.svelte'
  import { t } from '../words/words'
  import RuleList from './RuleList.svelte'
  import type { Rules } from './rules'
  import { listedCards, type Listed } from './SettingCards.svelte'
  import { chosenIn, type Form } from './settings'
  import { stateOf } from './states'

  interface Props {
    bucket: api.Bucket
    title: string
    /** What the setting is for. */
    text: string
    form: Form<T> | Rules<T>
    /** Why the setting cannot be changed, if that is so. */
    barrier?: string
    /** The setting is read again when this number changes. */
    revision?: number
    changed?: () => unknown
    /** The fields of the form, or of one rule. */
    children: Snippet<[T]>
  }
  const { bucket, title, text, form, barrier = '', revision = 0, changed, children }: Props = $props()

  /** `null` until the first answer. */
  let document = $state<string | null>(null)
  let draft = $state('')
  let values = $state<T | null>(null)
  const listed = $state<Listed>({ title: untrack(() => title) })
  const cards = listedCards()
  onMount(() => void cards.push(listed))
  const now = $derived(document === null ? undefined : stateOf(form.setting, document, bucket))
  $effect(() => void (listed.isOn = now?.isOn))

  $effect(() => {
    void revision
    void untrack(load)
  })
  async function load() {
    await attempt(async () => {
      const found = await api.setting(bucket.name, form.setting)
      document = draft = found
      values = 'item' in form ? null : chosenIn(form, found, bucket.name)
    })
  }

  async function save(wish: string) {
    const saved = await attempt(async () => {
      // What another tool has changed since the card was loaded must not be overwritten unseen.
      if ((await api.setting(bucket.name, form.setting)) !== document) {
        await load()
        throw new ApiError(409, 'conflict', t('changed_meanwhile'))
      }
      await api.set(bucket.name, form.setting, wish)
      return true
    })
    if (!saved) return
    toasts.say(t('user_saved'))
    await Promise.all([load(), changed?.()])
  }

  function onsubmit(event: SubmitEvent) {
    event.preventDefault()
    if (values && !('item' in form)) void save(form.write(values, bucket.name))
  }
</script>

<div tabindex="-1" bind:this={listed.element}>
  <Card {title}>
    <div>
      <p class={['now', form.setting, { on: now?.isOn }]} aria-live="polite">{now?.text ?? t('loading')}</p>
      <p class="about">{text}</p>
    </div>
    {#if barrier}
      <p class="barrier">{barrier}</p>
    {:else if document !== null}
      {#if 'item' in form}
        <RuleList bucket={bucket.name} {title} kind={form} {document} changed={load} fields={children} />
      {:else if values}
        <form {onsubmit}>
          {@render children(values)}
          <div><Button type="submit">{t('save')}</Button></div>
        </form>
      {:else}
        <p class="barrier">{t('setting_custom')}</p>
      {/if}
      <details>
        <summary>{t('setting_advanced')}</summary>
        <textarea aria-label={t('setting_document', { title })} rows="8" spellcheck="false" bind:value={draft}></textarea>
        <Button onclick={() => save(draft.trim())}>{t('setting_save_document')}</Button>
      </details>
    {/if}
  </Card>
</div>

<style>
  form,
  details[open] {
    display: grid;
    gap: var(--gap-3);
  }
  .now {
    font-weight: 600;
    overflow-wrap: anywhere;
  }
  .on {
    color: var(--good);
  }
  .on.policy {
    color: var(--danger);
  }
  .about {
    font-size: var(--text-small);
    color: var(--ink-soft);
  }
  div :global(.fields) {
    display: flex;
    flex-wrap: wrap;
    align-items: end;
    gap: var(--gap-3);
  }
  div :global(.fields > *) {
    flex: 1 1 12rem;
  }
  .barrier {
    padding: var(--gap-2) var(--gap-3);
    font-size: var(--text-small);
    color: var(--ink-soft);
    background: var(--surface-sunken);
    border-radius: var(--radius);
  }
  div :global(label:has(input[type='checkbox'])) {
    display: flex;
    align-items: center;
    gap: var(--gap-2);
    min-height: var(--target-small);
    accent-color: var(--clay);
  }
  summary {
    padding: var(--gap-2) 0;
    font-size: var(--text-small);
    color: var(--ink-soft);
    cursor: pointer;
  }
  textarea {
    width: 100%;
    margin-bottom: var(--gap-2);
    padding: var(--gap-3);
    font: var(--text-small) / 1.5 var(--font-mono);
    background: var(--surface-sunken);
    border: 1px solid var(--line-strong);
    border-radius: var(--radius);
  }
</style>
