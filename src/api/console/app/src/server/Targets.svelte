<!-- The webhooks to which buckets can send their events, with what is waiting for each. -->
<script lang="ts">
  import * as admin from '../api/admin'
  import { asked } from '../app/asked.svelte'
  import { attempt } from '../folder/actions'
  import Button from '../ui/Button.svelte'
  import Card from '../ui/Card.svelte'
  import Confirm, { type Question } from '../ui/Confirm.svelte'
  import Field from '../ui/Field.svelte'
  import Notice from '../ui/Notice.svelte'
  import Row from '../ui/Row.svelte'
  import ShortForm from '../ui/ShortForm.svelte'
  import Waiting from '../ui/Waiting.svelte'
  import { t } from '../words/words'

  const targets = asked(admin.targets)
  const asTyped = { autocomplete: 'off', autocapitalize: 'none', spellcheck: false } as const
  const blank = { name: '', url: '', token: '' }
  let wish = $state({ ...blank })
  let question = $state.raw<Question | null>(null)
  const isKnown = $derived(targets.value?.some(({ name }) => name === wish.name))

  const add = () =>
    attempt(async () => {
      await admin.addTarget({ ...wish, token: wish.token || undefined })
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
  <Waiting answer={targets} />
  <ul>
    {#each targets.value ?? [] as { name, url, waiting, dropped, problem } (name)}
      <Row {name} note="{url} · {t('target_counts', { waiting, dropped })}">
        {#snippet about()}{#if problem}<Notice tone="warn">{problem}</Notice>{/if}{/snippet}
        <Button aria-label={t('node_removed_of', { name })} onclick={() => remove(name)}>{t('node_removed')}</Button>
      </Row>
    {/each}
  </ul>
  <ShortForm submit={add}>
    <Field label={t('target_name')} {...asTyped} required bind:value={wish.name} />
    <Field label={t('target_url')} {...asTyped} required type="url" placeholder="https://example.com/events" bind:value={wish.url} />
    <Field label={t('target_token')} {...asTyped} bind:value={wish.token} />
    <Button type="submit">{t(isKnown ? 'target_replace' : 'target_add')}</Button>
  </ShortForm>
</Card>
{#if question}<Confirm {question} close={() => (question = null)} />{/if}
