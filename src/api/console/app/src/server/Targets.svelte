<!-- The webhooks and brokers to which buckets can send their events, with what is waiting for each. -->
<script lang="ts">
  import * as admin from '../api/admin'
  import { asked } from '../app/asked.svelte'
  import { attempt } from '../folder/actions'
  import Button from '../ui/Button.svelte'
  import Card from '../ui/Card.svelte'
  import Choice from '../ui/Choice.svelte'
  import Confirm, { type Question } from '../ui/Confirm.svelte'
  import Field from '../ui/Field.svelte'
  import Notice from '../ui/Notice.svelte'
  import Row from '../ui/Row.svelte'
  import ShortForm from '../ui/ShortForm.svelte'
  import Waiting from '../ui/Waiting.svelte'
  import { t } from '../words/words'
  import { brokerAt } from './brokers'

  const targets = asked(admin.targets)
  const asTyped = { autocomplete: 'off', autocapitalize: 'none', spellcheck: false } as const
  const blank = { name: '', url: '', token: '' }
  let wish = $state({ ...blank })
  let question = $state.raw<Question | null>(null)
  let typed = $state<Record<string, string>>({})
  const broker = $derived(brokerAt(wish.url))
  const takesToken = $derived(!broker || broker.kind === 'nats')
  const isKnown = $derived(targets.value?.some(({ name, kind }) => name === wish.name && kind === (broker?.kind ?? 'webhook')))

  const add = () =>
    attempt(async () => {
      // What was typed for another kind of target is no longer shown, and is left out.
      const shown = broker ? [...broker.options, ...broker.certificates] : []
      const options = Object.fromEntries(shown.flatMap(({ name }) => (typed[name] ? [[name, typed[name]]] : [])))
      await admin.addTarget({ name: wish.name, url: wish.url.trim(), token: (takesToken && wish.token) || undefined, options })
      typed = {}
      wish = { ...blank }
      await targets.ask()
    })

  function remove(name: string) {
    const run = () => admin.removeTarget(name).then(targets.ask)
    question = { title: t('iam_delete_sure', { name }), text: t('target_remove_text'), action: t('node_removed'), danger: true, run }
  }
</script>

<Card title={t('targets')}>
  <p>{t('targets_text')}</p>
  <p>{t('targets_schemes')}</p>
  <Waiting answer={targets} />
  <ul>
    {#each targets.value ?? [] as { id: name, url, waiting, dropped, problem } (name)}
      <Row {name} note="{url} · {t('target_counts', { waiting, dropped })}">
        {#snippet about()}{#if problem}<Notice tone="warn">{problem}</Notice>{/if}{/snippet}
        <Button aria-label={t('node_removed_of', { name })} onclick={() => remove(name)}>{t('node_removed')}</Button>
      </Row>
    {/each}
  </ul>
  <ShortForm submit={add}>
    <Field label={t('target_name')} {...asTyped} required bind:value={wish.name} />
    <Field label={t('target_url')} {...asTyped} required inputmode="url" placeholder="https://example.com/events" bind:value={wish.url} />
    {#if takesToken}<Field label={t('target_token')} {...asTyped} bind:value={wish.token} />{/if}
    {#each broker?.options ?? [] as { name, word, isRequired, values } (name)}
      {#if values}
        <Choice label={t(word)} options={[['', t('broker_default')], ...values.map((value) => [value, value] as const)]} bind:value={() => typed[name] ?? '', (value) => (typed[name] = value)} />
      {:else}
        <Field label={t(word)} {...asTyped} type={name === 'password' ? 'password' : 'text'} required={isRequired} bind:value={() => typed[name] ?? '', (value) => (typed[name] = value)} />
      {/if}
    {/each}
    {#each broker?.certificates ?? [] as { name, word } (name)}
      <label>{t(word)}<textarea rows="2" {...asTyped} bind:value={typed[name]}></textarea></label>
    {/each}
    <Button type="submit">{t(isKnown ? 'target_replace' : 'target_add')}</Button>
  </ShortForm>
</Card>
{#if question}<Confirm {question} close={() => (question = null)} />{/if}

<style>
  label {
    display: grid;
    flex: 1 1 100%;
    gap: var(--gap-1);
    font-size: var(--text-small);
    font-weight: 550;
    color: var(--ink-soft);
  }
  textarea {
    padding: var(--gap-2) var(--gap-3);
    font: var(--text-small) var(--font-mono);
    color: var(--ink);
    background: var(--surface);
    border: 1px solid var(--line-strong);
    border-radius: var(--radius);
  }
</style>
