<!-- The form for a new or edited comment. While a name is typed after `@`, it offers the people who see the file. -->
<script lang="ts">
  import { tick } from 'svelte'
  import * as comments from '../api/comments'
  import Button from '../ui/Button.svelte'
  import Notice from '../ui/Notice.svelte'
  import { inWords } from '../words/errors'
  import { t } from '../words/words'

  interface Props {
    file: string
    text: string
    label: string
    action: string
    submit: () => Promise<void>
    cancel?: () => void
  }
  let { file, text = $bindable(), label, action, submit, cancel }: Props = $props()
  const TYPING_MS = 150
  const CHARACTERS_MAX = 2000
  /** As the server finds mentions. */
  const TYPED = /(?<![^\P{L}\p{sc=Hang}\p{sc=Hira}\p{sc=Kana}\p{sc=Han}]|\p{N})[@＠]([\p{L}\p{N}_.@+-]+)$/u
  const id = $props.id()
  let area = $state<HTMLTextAreaElement>()
  let caret = $state(0)
  let found = $state.raw<{ typed: string; names: string[] }>()
  let active = $state(0)
  let busy = $state(false)
  let problem = $state('')
  const typed = $derived(TYPED.exec(text.slice(0, caret))?.[1] ?? '')
  const names = $derived(found?.typed === typed ? found.names : [])
  /** Pasted text is not cut, because nobody would notice. */
  const excess = $derived([...text.trim()].length - CHARACTERS_MAX)

  $effect(() => {
    const [asked, beginning, left] = [file, typed, new AbortController()]
    const show = (names: string[]) => ([found, active] = [{ typed: beginning, names }, 0])
    // Without suggestions, a name can still be typed in full.
    const timer = setTimeout(() => beginning && comments.suggest(asked, beginning, left.signal).then(show, () => {}), TYPING_MS)
    return () => {
      clearTimeout(timer)
      left.abort()
    }
  })
  $effect(() => {
    if (cancel) area?.focus()
  })

  async function choose(name: string) {
    const before = `${text.slice(0, caret - typed.length)}${name} `
    text = before + text.slice(caret)
    caret = before.length
    await tick()
    area?.focus()
    area?.setSelectionRange(before.length, before.length)
  }

  async function send() {
    if (busy || !text.trim() || excess > 0) return
    busy = true
    problem = ''
    try {
      await submit()
    } catch (error) {
      problem = inWords(error)
    }
    busy = false
  }

  function onkeydown(event: KeyboardEvent) {
    // Enter also ends a Korean syllable.
    if (event.isComposing) return
    const name = names[active]
    if (event.key === 'Enter' && (event.ctrlKey || event.metaKey)) void send()
    else if (name && event.key === 'ArrowDown') active = (active + 1) % names.length
    else if (name && event.key === 'ArrowUp') active = (active + names.length - 1) % names.length
    else if (name && (event.key === 'Enter' || (event.key === 'Tab' && !event.shiftKey))) void choose(name)
    else if (name && event.key === 'Escape') found = undefined
    else if (cancel && event.key === 'Escape') cancel()
    else return
    event.preventDefault()
    event.stopPropagation()
  }

  const moved = () => (caret = area?.selectionStart ?? 0)
</script>

<form onsubmit={(event) => (event.preventDefault(), send())}>
  <textarea
    rows="3"
    dir="auto"
    aria-label={label}
    placeholder={t('comment_hint')}
    readonly={busy}
    aria-autocomplete="list"
    aria-controls={names.length > 0 ? id : undefined}
    aria-activedescendant={names.length > 0 ? `${id}-${active}` : undefined}
    bind:this={area}
    bind:value={text}
    {onkeydown}
    oninput={moved}
    onkeyup={moved}
    onclick={moved}
  ></textarea>
  {#if names.length > 0}
    <div {id} role="listbox" aria-label={t('comment_people')}>
      {#each names as name, index (name)}
        <button type="button" role="option" id="{id}-{index}" tabindex="-1" aria-selected={index === active} onclick={() => choose(name)}>{name}</button>
      {/each}
    </div>
  {/if}
  {#if excess > 0}<Notice>{t('comment_too_long', { count: CHARACTERS_MAX })}</Notice>{:else if problem}<Notice>{problem}</Notice>{/if}
  <div class="buttons">
    {#if cancel}<Button onclick={cancel}>{t('cancel')}</Button>{/if}
    <Button type="submit" weight="main" aria-disabled={busy}>{busy ? t('working') : action}</Button>
  </div>
</form>

<style>
  form {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    gap: var(--gap-2);
  }
  textarea {
    padding: var(--gap-2) var(--gap-3);
    background: var(--surface);
    border: 1px solid var(--line-strong);
    border-radius: var(--radius);
    resize: vertical;
  }
  textarea::placeholder {
    color: var(--ink-soft);
  }
  [role='listbox'] {
    display: flex;
    flex-wrap: wrap;
    gap: var(--gap-1);
  }
  [role='option'] {
    min-height: var(--target-small);
    padding: 0 var(--gap-3);
    overflow-wrap: anywhere;
    background: none;
    border: 1px solid var(--line);
    border-radius: var(--radius);
  }
  [aria-selected='true'] {
    background: var(--surface-selected);
    border-color: var(--clay);
  }
  .buttons {
    display: flex;
    justify-content: flex-end;
    gap: var(--gap-2);
  }
</style>
