<!-- One setting of a bucket: what it does, a form for it, and its S3 document for everything that the form cannot say. -->
<script lang="ts" generics="T extends object">
  import { onMount, untrack, type Snippet } from 'svelte'
  import * as api from '../api/buckets'
  import { toasts } from '../app/toasts.svelte'
  import { attempt } from '../folder/actions'
  import Button from '../ui/Button.svelte'
  import Card from '../ui/Card.svelte'
  import { t } from '../words/words'
  import { isSame } from './limits'
  import { listedCards, type Listed } from './SettingCards.svelte'
  import { chosenIn, type Form } from './settings'

  interface Props {
    bucket: string
    title: string
    text: string
    form: Form<T>
    /** Why the setting cannot be changed, if that is so. */
    barrier?: string
    changed?: () => unknown
    /** The fields of the form. */
    children: Snippet<[T]>
  }
  const { bucket, title, text, form, barrier = '', changed, children }: Props = $props()

  /** `null` until the first answer. */
  let document = $state<string | null>(null)
  let values = $state<T | null>(null)
  const listed = $state<Listed>({ title: untrack(() => title) })
  const cards = listedCards()
  onMount(() => void cards.push(listed))

  void load()
  async function load() {
    await attempt(async () => {
      const found = await api.setting(bucket, form.setting)
      document = found
      values = chosenIn(form, found, bucket)
      listed.isOn = !isSame(values, form.blank)
    })
  }

  async function save(wish: string) {
    const saved = await attempt(async () => (await api.set(bucket, form.setting, wish), true))
    if (!saved) return
    toasts.say(t('user_saved'))
    await Promise.all([load(), changed?.()])
  }

  function onsubmit(event: SubmitEvent) {
    event.preventDefault()
    if (values) void save(form.write(values, bucket))
  }
</script>

<div tabindex="-1" bind:this={listed.element}>
  <Card {title}>
    <p>{text}</p>
    {#if barrier}
      <p class="barrier">{barrier}</p>
    {:else if document !== null}
      {#if values}
        <form {onsubmit}>
          {@render children(values)}
          <div><Button type="submit">{t('save')}</Button></div>
        </form>
      {:else}
        <p class="barrier">{t('setting_custom')}</p>
      {/if}
      <details>
        <summary>{t('setting_advanced')}</summary>
        <textarea aria-label={t('setting_document', { title })} rows="8" spellcheck="false" bind:value={document}></textarea>
        <Button onclick={() => save(document?.trim() ?? '')}>{t('setting_save_document')}</Button>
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
  .barrier {
    padding: var(--gap-2) var(--gap-3);
    font-size: var(--text-small);
    color: var(--ink-soft);
    background: var(--surface-sunken);
    border-radius: var(--radius);
  }
  form :global(label:has(input[type='checkbox'])) {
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
