<!-- Restores a folder to a point in time, after a preview of the changes. -->
<script lang="ts">
  import * as files from '../api/files'
  import type { Rewound } from '../api/types'
  import { toasts } from '../app/toasts.svelte'
  import { attempt } from '../folder/actions'
  import { shared } from '../folder/shared.svelte'
  import Button from '../ui/Button.svelte'
  import Dialog from '../ui/Dialog.svelte'
  import Field from '../ui/Field.svelte'
  import { t, type Word } from '../words/words'

  const { folder, close }: { folder: string; close: () => void } = $props()
  const counts = ['restored', 'moved', 'removed', 'reset', 'lost'] as const
  const HOUR_MS = 3_600_000

  const sum = ({ restored, moved, removed, reset }: Rewound) => restored + moved + removed + reset

  let when = $state(local(new Date(Date.now() - HOUR_MS)))
  let busy = $state(false)
  /** The preview, with the time for which it was requested. */
  let found = $state.raw<{ to: string; counts: Rewound } | null>(null)
  const shown = $derived(found?.to === when ? found.counts : null)
  const changes = $derived(shown ? sum(shown) : 0)

  /** Formats a time for `datetime-local`: local, without a time zone. */
  function local(date: Date): string {
    return new Date(date.getTime() - date.getTimezoneOffset() * 60_000).toISOString().slice(0, 19)
  }

  async function ask(preview: boolean): Promise<Rewound | undefined> {
    busy = true
    const to = new Date(when).toISOString()
    const done = await attempt(() => files.rewind(folder, to, preview))
    busy = false
    return done
  }

  async function look(event: SubmitEvent) {
    event.preventDefault()
    const to = when
    const done = await ask(true)
    if (done) found = { to, counts: done }
  }

  async function rewind() {
    const done = await ask(false)
    if (!done) return
    toasts.say(t('rewind_done', { count: sum(done) }))
    close()
  }
</script>

<Dialog title={t('rewind_title', { name: shared.title(folder) })} {close}>
  <form onsubmit={look}>
    <Field label={t('rewind_to')} type="datetime-local" step="1" required bind:value={when} />
    <p class="hint">{t('rewind_hint')}</p>
    <div aria-live="polite">
      {#if busy}<p>{t('rewind_counting')}</p>{:else if shown}
        <ul>
          {#each counts.filter((name) => shown[name] > 0) as name (name)}
            <li data-count={name}>{t(`rewind_${name}` as Word, { count: shown[name] })}</li>
          {/each}
        </ul>
        {#if changes === 0}<p>{t('rewind_nothing')}</p>{/if}
      {/if}
    </div>
    <div class="buttons">
      <Button onclick={close}>{t('cancel')}</Button>
      {#if shown && changes > 0}
        <Button weight="main" disabled={busy} onclick={rewind}>{t('rewind_do')}</Button>
      {:else}
        <Button type="submit" weight="main" disabled={busy}>{t('rewind_look')}</Button>
      {/if}
    </div>
  </form>
</Dialog>

<style>
  form {
    display: grid;
    gap: var(--gap-4);
  }
  .hint {
    color: var(--ink-soft);
    font-size: var(--text-small);
  }
  ul {
    margin: 0;
    padding-inline-start: var(--gap-4);
  }
  .buttons {
    display: flex;
    justify-content: flex-end;
    gap: var(--gap-2);
  }
</style>
