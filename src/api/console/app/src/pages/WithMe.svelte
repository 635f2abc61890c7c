<!-- Folders and files that others share with this user. -->
<script lang="ts">
  import { untrack } from 'svelte'
  import { SvelteSet } from 'svelte/reactivity'
  import { dialogs } from '../app/dialogs.svelte'
  import { driveAddress, router } from '../app/route.svelte'
  import * as members from '../api/members'
  import type { FileEntry } from '../api/types'
  import { attempt, open } from '../folder/actions'
  import { iconOf } from '../folder/kind'
  import { shared } from '../folder/shared.svelte'
  import Button from '../ui/Button.svelte'
  import Card from '../ui/Card.svelte'
  import Confirm, { type Question } from '../ui/Confirm.svelte'
  import IconButton from '../ui/IconButton.svelte'
  import Page from '../ui/Page.svelte'
  import Row from '../ui/Row.svelte'
  import { tray } from '../upload/tray.svelte'
  import { bytes, shortDate, t } from '../words/words'

  /** The roots of those that were unseen. They keep their mark until the page is left. */
  const fresh = new SvelteSet<string>()
  let input = $state<HTMLInputElement>()
  let question = $state.raw<Question | null>(null)
  let replaced = ''

  // An upload or a dialog may have changed a file.
  $effect(() => {
    if (tray.active === 0 && !dialogs.open) untrack(() => void attempt(() => shared.load()))
  })
  $effect(() => {
    for (const { root } of shared.unseen) fresh.add(root)
    if (shared.unseen.length > 0) shared.markSeen()
  })

  function leave({ root, title, space }: members.SharedFolder) {
    const run = () => members.leave(root).then(() => shared.load())
    question = { title: t('with_me_leave_sure', { name: title }), text: t(space ? 'with_me_leave_space' : 'with_me_leave_text'), action: t('with_me_leave'), danger: true, run }
  }

  function pick({ path }: FileEntry) {
    replaced = path
    input?.click()
  }

  function picked({ currentTarget }: { currentTarget: HTMLInputElement }) {
    const [file] = currentTarget.files ?? []
    if (file) tray.replace(replaced, file)
    currentTarget.value = ''
  }
</script>

<Page title={t('nav_with_me')}>
  <Card>
    {#if shared.folders && shared.folders.length > 0}
      <ul>
        {#each shared.folders as folder (folder.root)}
          {const { title: name, owner_title: owner, role, team, entry, space } = $derived(folder)}
          {const since = $derived(t(space ? 'with_me_member_since' : 'with_me_since', { owner, date: shortDate(folder.since) }))}
          <Row {name} address={entry ? `/with-me?preview=${encodeURIComponent(entry.path)}` : driveAddress(members.pathOf(folder))} icon={entry ? iconOf(entry) : space ? 'space' : 'folder'} marks={[...(fresh.has(folder.root) ? [t('with_me_new')] : []), t(`member_${role}`)]} note="{entry ? bytes(entry.size) : t(space ? 'with_me_space' : 'with_me_folder')} · {since}{team ? ` · ${team}` : ''}">
            {#if entry && role === 'editor'}
              <IconButton icon="upload" label={t('with_me_replace', { name })} onclick={() => pick(entry)} />
              <IconButton icon="history" label={t('versions_of', { name })} onclick={() => (dialogs.open = { is: 'versions', entry, among: [] })} />
            {/if}
            <Button aria-label={t('with_me_open', { name })} onclick={() => (entry ? open(entry, []) : router.go(driveAddress(members.pathOf(folder))))}>{t('open')}</Button>
            {#if !team}<Button weight="quiet" danger aria-label={t('with_me_leave_folder', { name })} onclick={() => leave(folder)}>{t('with_me_leave')}</Button>{/if}
          </Row>
        {/each}
      </ul>
    {:else}
      <p>{shared.folders ? t('with_me_none') : t('loading')}</p>
    {/if}
  </Card>
</Page>
{#if question}<Confirm {question} close={() => (question = null)} />{/if}
<input type="file" hidden bind:this={input} onchange={picked} />
