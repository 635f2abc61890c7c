<!-- The remotes, each with what depends on it, and below them the tiers. -->
<script lang="ts">
  import * as api from '../api/remotes'
  import { asked } from '../app/asked.svelte'
  import { toasts } from '../app/toasts.svelte'
  import Button from '../ui/Button.svelte'
  import Card from '../ui/Card.svelte'
  import Confirm, { type Question } from '../ui/Confirm.svelte'
  import Notice from '../ui/Notice.svelte'
  import Row from '../ui/Row.svelte'
  import Waiting from '../ui/Waiting.svelte'
  import { inWords } from '../words/errors'
  import { bytes, t } from '../words/words'
  import RemoteDialog from './RemoteDialog.svelte'
  import Tiers from './Tiers.svelte'

  const found = asked(async () => {
    const [remotes, mirrors, sources] = await Promise.all([api.list(), api.mirrors(), api.sources()])
    return { remotes, mirrors, sources }
  })
  /** These come by themselves, because the answer waits for a tier that hangs. */
  const tiers = asked(api.tiers)
  const refresh = () => Promise.all([found.ask(), tiers.ask()])
  /** The dialog is open for a new remote if this has none. */
  let opened = $state.raw<{ remote?: api.Remote } | null>(null)
  let question = $state.raw<Question | null>(null)
  let checked = $state('')
  /** What the last test of each remote has found. */
  const findings = $state<Record<string, { tone: 'bad' | 'warn'; texts: string[] }>>({})

  function usesOf(name: string): string[] {
    const { mirrors = [], sources = [] } = found.value ?? {}
    const isOwn = ({ remote }: { remote?: string | null }) => remote === name
    return [
      ...(tiers.value ?? []).filter(isOwn).map((tier) => t('remote_use_tier', { name: tier.class })),
      ...sources.filter(isOwn).map(({ bucket }) => t('remote_use_source', { name: bucket })),
      ...mirrors.filter(isOwn).map(({ bucket }) => t('remote_use_mirror', { name: bucket })),
    ]
  }

  function noteOf({ name, url, bytes_per_second: limit }: api.Remote): string {
    const uses = usesOf(name)
    return [url, ...(limit ? [t('remote_limited', { size: bytes(limit) })] : []), ...(uses.length > 0 ? uses : [t('remote_unused')])].join(' · ')
  }

  async function check(name: string) {
    if (checked) return
    checked = name
    try {
      findings[name] = { tone: 'warn', texts: (await api.check(name)).warnings }
      toasts.say(t('remote_works', { name }))
    } catch (error) {
      findings[name] = { tone: 'bad', texts: [inWords(error)] }
    }
    checked = ''
  }

  function saved({ name, warnings }: api.Remote) {
    findings[name] = { tone: 'warn', texts: warnings }
    void tiers.ask()
    return found.ask()
  }

  async function remove({ name, used_by }: api.Remote) {
    // The question names the mirrors that end with the remote, also those that are newer than the page.
    await found.ask()
    const [title, action, uses] = [t('node_removed_of', { name }), t('node_removed'), usesOf(name).join(', ')]
    const run = () => api.remove(name).then(found.ask)
    if (used_by.length > 0) question = { title, action, text: t('remote_in_use', { uses: uses || used_by.join(', ') }) }
    else question = { title, action, text: uses ? t('remote_remove_mirror', { uses }) : t('remote_remove_text'), danger: true, run }
  }
</script>

<Card title={t('server_tab_remotes')}>
  <p>{t('remotes_text')}</p>
  <Waiting answer={found} />
  <ul>
    {#each found.value?.remotes ?? [] as remote (remote.name)}
      {const { name } = $derived(remote)}
      <Row {name} marks={remote.read_only ? [t('remote_read_only')] : []} note={noteOf(remote)}>
        {#snippet about()}{#each findings[name]?.texts ?? [] as text (text)}<Notice tone={findings[name]?.tone}>{text}</Notice>{/each}{/snippet}
        <Button aria-label={t('remote_check_of', { name })} aria-disabled={checked !== ''} onclick={() => check(name)}>{t(checked === name ? 'working' : 'remote_check')}</Button>
        <Button aria-label={t('remote_edit_of', { name })} onclick={() => (opened = { remote })}>{t('server_edit')}</Button>
        <Button weight="quiet" danger aria-label={t('node_removed_of', { name })} onclick={() => remove(remote)}>{t('node_removed')}</Button>
      </Row>
    {/each}
  </ul>
  <div><Button weight="main" onclick={() => (opened = {})}>{t('remote_add')}</Button></div>
</Card>
<Waiting answer={tiers} />
{#if found.value && tiers.value}<Tiers tiers={tiers.value} remotes={found.value.remotes} changed={refresh} />{/if}
{#if opened}<RemoteDialog remote={opened.remote} changed={saved} close={() => (opened = null)} />{/if}
{#if question}<Confirm {question} close={() => (question = null)} />{/if}
