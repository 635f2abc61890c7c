<!-- Asks for a folder. One that is missing can be created. -->
<script lang="ts">
  import { untrack } from 'svelte'
  import * as files from '../api/files'
  import { pathOf } from '../api/members'
  import { homeOf } from '../api/place'
  import type { Entry } from '../api/types'
  import { lookAgain } from '../app/live'
  import { sorted } from '../folder/order'
  import { child, parentOf } from '../folder/path'
  import { shared } from '../folder/shared.svelte'
  import Button from '../ui/Button.svelte'
  import Choice from '../ui/Choice.svelte'
  import Dialog from '../ui/Dialog.svelte'
  import Icon from '../ui/Icon.svelte'
  import IconButton from '../ui/IconButton.svelte'
  import Notice from '../ui/Notice.svelte'
  import { inWords } from '../words/errors'
  import { harmless, t } from '../words/words'
  import NameDialog from './NameDialog.svelte'

  interface Props {
    title: string
    /** The text of the button that picks the open folder. */
    action: string
    start: string
    /** Whether the folder may be in another drive than `start`. */
    offersDrives?: boolean
    /** Folders that cannot be opened. */
    isBarred?: (path: string) => boolean
    /** Folders that can be opened, but not picked. */
    isUseless?: (path: string) => boolean
    warningOf?: (path: string) => string
    pick: (path: string) => void
    close: () => void
  }
  const { title, action, start, offersDrives = false, isBarred, isUseless, warningOf, pick, close }: Props = $props()

  let at = $state(untrack(() => start))
  let isNaming = $state(false)
  let problem = $state('')
  let list = $state<HTMLElement>()
  const folders = $derived(foldersOf(at))
  const warning = $derived(warningOf?.(at))
  const drives = $derived([
    ['', t('files_home')] as const,
    ...shared.targets.map((one) => [pathOf(one), harmless(one.space ? one.title : `${one.title} (${one.owner_title})`)] as const),
  ])

  // The list may be half a minute old.
  if (untrack(() => offersDrives)) void shared.load().catch(() => {})

  async function foldersOf(path: string): Promise<Entry[]> {
    const found: Entry[] = []
    let page = await files.list(path)
    for (;;) {
      for (const entry of page.entries) if (entry.type === 'folder') found.push(entry)
      if (!page.has_more) return sorted(found, { by: 'name', down: false })
      page = await files.listMore(page.cursor)
    }
  }

  /** The focus must not leave the dialog with the button that has it. */
  function enter(path: string) {
    at = path
    problem = ''
    list?.focus()
  }

  async function create(name: string) {
    try {
      enter((await files.createFolder(child(at, name))).path)
      lookAgain()
    } catch (error) {
      problem = inWords(error)
    }
  }
</script>

<Dialog {title} {close}>
  {#if offersDrives && drives.length > 1}<Choice label={t('search_place')} options={drives} bind:value={() => homeOf(at), (home) => (at = home)} />{/if}
  <div class="where">
    <IconButton icon="left" label={t('folder_up')} disabled={at === homeOf(at)} onclick={() => enter(parentOf(at))} />
    <strong>{harmless(shared.location(at))}</strong>
    <Button weight="quiet" onclick={() => (isNaming = true)}><Icon name="plus" size={18} />{t('new_folder')}</Button>
  </div>
  <ul tabindex="-1" bind:this={list}>
    {#await folders}
      <li class="note">{t('loading')}</li>
    {:then found}
      {#each found as entry (entry.id)}
        <li>
          <button type="button" disabled={isBarred?.(entry.path)} onclick={() => enter(entry.path)}><Icon name="folder" />{harmless(entry.name)}</button>
        </li>
      {:else}
        <li class="note">{t('no_folders')}</li>
      {/each}
    {:catch error}
      <li class="note" role="alert">{inWords(error)}</li>
    {/await}
  </ul>
  {#if problem}<Notice>{problem}</Notice>{:else if warning}<Notice tone="warn">{warning}</Notice>{/if}
  <div class="buttons">
    <Button onclick={close}>{t('cancel')}</Button>
    <Button weight="main" disabled={isBarred?.(at) || isUseless?.(at)} onclick={() => (pick(at), close())}>{action}</Button>
  </div>
</Dialog>
{#if isNaming}<NameDialog title={t('new_folder')} label={t('new_folder_name')} submit={create} close={() => (isNaming = false)} />{/if}

<style>
  .where,
  .buttons {
    display: flex;
    align-items: center;
    gap: var(--gap-2);
  }
  .buttons {
    justify-content: flex-end;
  }
  strong {
    flex: 1;
    overflow-wrap: anywhere;
  }
  ul {
    height: min(16rem, 28dvh);
    outline: none;
    overflow-y: auto;
    border: 1px solid var(--line);
    border-radius: var(--radius);
  }
  li button {
    display: flex;
    align-items: center;
    gap: var(--gap-3);
    width: 100%;
    min-height: var(--target);
    padding: 0 var(--gap-3);
    text-align: start;
    background: none;
    border: 0;
  }
  li button:hover:not(:disabled) {
    background: var(--surface-hover);
  }
  .note {
    padding: var(--gap-4);
    color: var(--ink-soft);
  }
</style>
