<!-- The comments of one file, the oldest first, and a form for the next one. They are text, never markup. -->
<script module lang="ts">
  /** Unsent texts by file, so that a closed panel loses nothing. Sent again with its `request`, a text is posted once. */
  const drafts = $state<Record<string, { text: string; request: string }>>({})
  const emptyDraft = () => ({ text: '', request: crypto.getRandomValues(new Uint32Array(4)).join('-') })
</script>

<script lang="ts">
  import { tick, untrack } from 'svelte'
  import * as comments from '../api/comments'
  import { lookAgain } from '../app/live'
  import { folder } from '../folder/folder.svelte'
  import Button from '../ui/Button.svelte'
  import Confirm from '../ui/Confirm.svelte'
  import IconButton from '../ui/IconButton.svelte'
  import Notice from '../ui/Notice.svelte'
  import { inWords } from '../words/errors'
  import { dateTime, harmless, t } from '../words/words'
  import CommentForm from './CommentForm.svelte'

  /** `of` is the id of the file. Another file needs another instance. */
  const { of }: { of: string } = $props()
  const file = untrack(() => of)
  /** The feed of changes does not report comments. */
  const REFRESH_MS = 30_000
  drafts[file] ??= emptyDraft()
  const draft = drafts[file]!
  let list = $state.raw<comments.Comment[]>()
  let error = $state.raw<unknown>(null)
  let untold = $state.raw<string[]>([])
  let edited = $state('')
  let editedText = $state('')
  let doomed = $state('')
  let panel = $state<HTMLElement>()
  let loads = 0

  async function load() {
    const mine = ++loads
    try {
      const all = await comments.list(file)
      if (mine !== loads) return
      if (list && list.length !== all.length) lookAgain()
      list = all
      error = null
      folder.countComments(file, all.length)
    } catch (failure) {
      if (mine === loads) error = failure
    }
  }

  async function showNewest() {
    await load()
    await tick()
    panel?.lastElementChild?.scrollIntoView({ block: 'nearest' })
  }

  $effect(() => {
    untrack(() => void showNewest())
    const timer = setInterval(() => document.hidden || load(), REFRESH_MS)
    return () => clearInterval(timer)
  })

  async function add() {
    untold = (await comments.add(file, draft.text, draft.request)).not_notified
    Object.assign(draft, emptyDraft())
    await showNewest()
  }

  async function save() {
    untold = (await comments.edit(file, edited, editedText)).not_notified
    await load()
    endEditing()
  }

  async function remove() {
    await comments.remove(file, doomed)
    await load()
  }

  /** The focus must not leave the dialog with the element that has it. */
  function endEditing() {
    edited = ''
    panel?.focus({ preventScroll: true })
  }

  async function endQuestion() {
    doomed = ''
    await tick()
    if (document.activeElement === document.body) panel?.focus({ preventScroll: true })
  }
</script>

<div class="comments" tabindex="-1" bind:this={panel}>
  {#if list && list.length > 0}
    <ul>
      {#each list as one (one.comment)}
        {const name = $derived(one.author ?? t('author_deleted'))}
        <li>
          <div class="head">
            <p><strong>{name}</strong> <span>{dateTime(one.created)}{one.edited ? ` · ${t('comment_edited')}` : ''}</span></p>
            {#if one.may_edit && edited !== one.comment}<IconButton icon="pen" label={t('comment_edit')} onclick={() => ([edited, editedText] = [one.comment, one.text])} />{/if}
            {#if one.may_delete}<IconButton icon="trash" label={t('comment_delete', { name })} onclick={() => (doomed = one.comment)} />{/if}
          </div>
          {#if edited === one.comment}
            <CommentForm {file} bind:text={editedText} label={t('comment_text')} action={t('save')} submit={save} cancel={endEditing} />
          {:else}
            <p class="text" dir="auto">{harmless(one.text)}</p>
          {/if}
        </li>
      {/each}
    </ul>
  {:else if !error}
    <p>{t(list ? 'comment_none' : 'loading')}</p>
  {/if}
  {#if error}<Notice><p>{inWords(error)}</p><Button onclick={load}>{t('try_again')}</Button></Notice>{/if}
  {#if untold.length > 0}<Notice tone="warn">{t('comment_untold', { names: untold.join(', ') })}</Notice>{/if}
  <CommentForm {file} bind:text={draft.text} label={t('comment_new')} action={t('comment_add')} submit={add} />
</div>
{#if doomed}
  <Confirm question={{ title: t('comment_delete_sure'), text: t('comment_delete_text'), action: t('delete'), danger: true, run: remove }} close={endQuestion} />
{/if}

<style>
  .comments {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    gap: var(--gap-3);
    outline: none;
  }
  li {
    padding-bottom: var(--gap-3);
    overflow-wrap: anywhere;
    border-bottom: 1px solid var(--line);
  }
  .head {
    display: flex;
    align-items: center;
    min-height: var(--target);
  }
  .head p {
    flex: 1;
  }
  span {
    font-size: var(--text-small);
    color: var(--ink-soft);
  }
  .text {
    white-space: pre-wrap;
  }
</style>
