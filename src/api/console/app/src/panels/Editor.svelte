<!-- Edits a text file. Invariants: saving never replaces a revision other than the one that was read, and text can
     only be changed if all of it was decoded, in an encoding that is certain or that the user has confirmed. -->
<script lang="ts">
  import { detector } from '../api/contents'
  import * as files from '../api/files'
  import { ApiError, errorOf } from '../api/http'
  import type { FileEntry } from '../api/types'
  import { asked } from '../app/asked.svelte'
  import { lookAgain } from '../app/live'
  import { session } from '../app/session.svelte'
  import { toasts } from '../app/toasts.svelte'
  import { isEditable, kindOf } from '../folder/kind'
  import { shared } from '../folder/shared.svelte'
  import Button from '../ui/Button.svelte'
  import Confirm from '../ui/Confirm.svelte'
  import Dialog from '../ui/Dialog.svelte'
  import Notice from '../ui/Notice.svelte'
  import Waiting from '../ui/Waiting.svelte'
  import { send } from '../upload/request'
  import { inWords } from '../words/errors'
  import { t } from '../words/words'
  import { decoded, decodedAs, ENCODINGS, type Decoded } from './decode'
  import { encoded, fits, withLineFeeds } from './encode'
  import EncodingChoice from './EncodingChoice.svelte'

  const { entry, close }: { entry: FileEntry; close: () => void } = $props()
  let chosen = $state.raw<Decoded>()
  let previewing = $state(false)
  let saving = $state(false)
  let leaving = $state(false)
  let refusal = $state.raw<unknown>(null)

  const read = asked(async () => {
    const file = (await files.metadata(entry.id)) as FileEntry
    if (!isEditable(file)) throw new ApiError(400, 'too_large', t('edit_not_possible'))
    const response = await fetch(files.contentAddress(file.id, { rev: file.rev })).catch(() => Promise.reject(new ApiError(0, 'offline', '')))
    if (!response.ok) throw errorOf(response.status, await response.text())
    const content = new Uint8Array(await response.arrayBuffer())
    return { file, content, found: await decoded(content, detector()) }
  })
  const original = $derived(chosen ?? read.value?.found)
  const isCertain = $derived(original !== undefined && original.isIntact && !original.isGuess)
  const before = $derived(withLineFeeds(original?.text ?? ''))
  let text = $derived(before)
  const isChanged = $derived(isCertain && text !== before)
  const isConverted = $derived(original !== undefined && isCertain && !fits(text, original.encoding))
  const isStale = $derived(refusal instanceof ApiError && [404, 409].includes(refusal.status))
  $effect(() => {
    session.hasUnsavedText = isChanged
    return () => (session.hasUnsavedText = false)
  })

  /** `asCopy`: beside the file, if somebody else has changed it. */
  async function save(asCopy = false) {
    if (!read.value || !original || saving || !isChanged) return
    const { file } = read.value
    const query = files.naming(file.path)
    for (const [name, value] of Object.entries({ uploadType: 'media', mode: 'update', rev: file.rev, autorename: String(asCopy) })) query.set(name, value)
    saving = true
    try {
      const { bytes, encoding } = encoded(text, original)
      const isSame = encoding === original.encoding
      const type = isSame ? file.mime_type : file.mime_type.replace(/charset=[^;]*/i, 'charset=utf-8')
      const answer = await send({ method: 'POST', url: `/files/upload?${query}`, body: new Blob([bytes]), headers: { 'Content-Type': type }, signal: new AbortController().signal })
      if (answer.status >= 300) throw errorOf(answer.status, answer.body)
      const { name } = JSON.parse(answer.body) as FileEntry
      close()
      toasts.say(t(isSame ? 'edit_saved' : 'edit_saved_converted', { name }))
      lookAgain()
    } catch (error) {
      refusal = error
    }
    saving = false
  }

  const leave = () => (isChanged ? (leaving = true) : close())

  function key(event: KeyboardEvent) {
    if (event.key !== 's' || !(event.ctrlKey || event.metaKey)) return
    event.preventDefault()
    void save()
  }

  function focused(area: HTMLTextAreaElement) {
    if (!isCertain) return
    area.focus()
    area.setSelectionRange(0, 0)
  }
</script>

<svelte:window onbeforeunload={(event) => isChanged && event.preventDefault()} />

<Dialog title={entry.name} close={leave} {key} wide>
  <Waiting answer={read} />
  {#if read.value && original}
    {const { content } = $derived(read.value)}
    {const name = $derived(ENCODINGS[original.encoding][0])}
    {#if !original.isIntact}
      <Notice>{t('edit_damaged', { encoding: name })}</Notice>
    {:else if original.isGuess}
      <Notice tone="warn"><p>{t('edit_guessed', { encoding: name })}</p><Button onclick={() => (chosen = { ...original, isGuess: false })}>{t('edit_confirm')}</Button></Notice>
    {:else if isConverted}
      <Notice tone="warn">{t('edit_encoding', { encoding: name })}</Notice>
    {/if}
    <textarea aria-label={t('edit_text')} spellcheck="false" hidden={previewing} readonly={saving || !isCertain} bind:value={text} {@attach focused}></textarea>
    {#if previewing}
      <div class="shown">{#await import('./Markdown.svelte') then { default: Markdown }}<Markdown {text} />{/await}</div>
    {/if}
    {#if isStale}
      <Notice><p>{t('edit_stale')}</p>{#if !shared.isSingle(entry.path)}<Button onclick={() => save(true)}>{t('edit_copy')}</Button>{/if}</Notice>
    {:else if refusal instanceof ApiError && refusal.status === 401}
      <Notice>{t('edit_signed_out')}</Notice>
    {:else if refusal}
      <Notice>{inWords(refusal)}</Notice>
    {/if}
    <div class="buttons">
      <span><EncodingChoice encoding={original.encoding} disabled={isChanged} choose={(encoding) => (chosen = { ...decodedAs(content, encoding), isGuess: true })} /></span>
      {#if kindOf(entry) === 'markdown'}<Button onclick={() => (previewing = !previewing)}>{t(previewing ? 'edit' : 'preview')}</Button>{/if}
      <Button onclick={leave}>{t('cancel')}</Button>
      <Button weight="main" disabled={!isChanged} onclick={() => save()}>{t(saving ? 'working' : 'save')}</Button>
    </div>
  {/if}
</Dialog>
{#if leaving}
  <Confirm question={{ title: t('edit_discard_sure'), text: t('edit_discard_text'), action: t('given_discard'), danger: true, run: async () => close() }} close={() => (leaving = false)} />
{/if}

<style>
  textarea,
  .shown {
    height: 52dvh;
    overflow: auto;
    background: var(--surface-sunken);
    border: 1px solid var(--line-strong);
    border-radius: var(--radius);
  }
  textarea {
    padding: var(--gap-3);
    font: var(--text) / 1.6 var(--font-mono);
    resize: none;
  }
  .buttons {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    justify-content: flex-end;
    gap: var(--gap-2);
  }
  span {
    flex: 1 1 auto;
  }
</style>
