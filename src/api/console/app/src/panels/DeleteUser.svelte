<!-- Deletes a user with all their data, or copies the files to another user first. -->
<script lang="ts">
  import * as admin from '../api/admin'
  import { toasts } from '../app/toasts.svelte'
  import Button from '../ui/Button.svelte'
  import Dialog from '../ui/Dialog.svelte'
  import Field from '../ui/Field.svelte'
  import { inWords } from '../words/errors'
  import { bytes, problemMessage, refusal, t } from '../words/words'

  type Props = { user: admin.User; buckets: admin.Bucket[]; close: () => void; changed: () => Promise<unknown> }
  const { user, buckets, close, changed }: Props = $props()

  const isDrive = ({ versioning }: admin.Bucket) => versioning === 'revisions'
  const owned = $derived(buckets.filter((bucket) => !isDrive(bucket) || bucket.bytes > 0 || bucket.versions > 0))
  const canGive = $derived(owned.length > 0 && owned.every(isDrive))
  let gives = $state(false)
  let heir = $state('')
  let progress = $state.raw<admin.Handover | null>(null)

  /** Shown in the dialog, which would cover a toast. */
  let problem = $state('')

  /** Repeats the request until all files are copied. Returns `null` if copying has stopped. */
  async function handOver(): Promise<string | null> {
    const to = heir.trim()
    for (;;) {
      progress = await admin.handOver(user.name, to)
      if (progress.problem) {
        problem = t('user_give_failed', { name: user.name, problem: refusal('', problemMessage(progress)).replace(/\.$/, '') })
        return null
      }
      if (progress.done) return t('user_given', { name: user.name, folder: progress.folder, to })
    }
  }

  async function remove(): Promise<string> {
    await admin.deleteUser(user.name, owned.length > 0)
    return t('user_deleted', { name: user.name })
  }

  async function onsubmit(event: SubmitEvent) {
    event.preventDefault()
    problem = ''
    try {
      const done = await (gives ? handOver() : remove())
      if (done) {
        toasts.say(done)
        close()
      }
    } catch (error) {
      problem = inWords(error)
    }
    progress = null
    await changed()
  }
</script>

<Dialog title={t('user_delete_of', { name: user.name })} {close}>
  <form {onsubmit}>
    {#if owned.length === 0}
      <p>{t('user_has_nothing', { name: user.name })}</p>
    {:else}
      <p>{t('user_has', { name: user.name })}</p>
      <ul>
        {#each owned as bucket (bucket.name)}
          <li>
            <strong>{isDrive(bucket) ? t('user_drive') : t('user_bucket', { name: bucket.name })}</strong>
            {t(isDrive(bucket) ? 'user_files' : 'server_objects', { count: bucket.objects })}, {bytes(bucket.bytes)}
          </li>
        {/each}
      </ul>
      <fieldset disabled={progress !== null}>
        <legend>{t('user_what_becomes')}</legend>
        <label><input type="radio" name="files" value={false} bind:group={gives} />{t('user_files_go')}</label>
        <label><input type="radio" name="files" value={true} disabled={!canGive} bind:group={gives} />{t('user_files_given')}</label>
      </fieldset>
      {#if gives}
        <Field label={t('user_heir')} required autocomplete="off" autocapitalize="none" spellcheck="false" disabled={progress !== null} bind:value={heir} />
      {/if}
      <p class="note">{canGive ? t('user_given_note') : t('user_buckets_stay')}</p>
    {/if}
    {#if problem}<p class="problem" role="alert">{problem}</p>{/if}
    {#if progress}<p role="status">{t('user_giving', { done: progress.files_done, count: progress.files })}</p>{/if}
    <div>
      <Button onclick={close}>{t('cancel')}</Button>
      <Button type="submit" weight="main" danger disabled={progress !== null}>
        {gives ? t('user_give_and_delete', { name: user.name }) : t('user_delete_of', { name: user.name })}
      </Button>
    </div>
  </form>
</Dialog>

<style>
  form {
    display: grid;
    gap: var(--gap-3);
  }
  ul {
    display: grid;
    gap: var(--gap-1);
    max-height: 12rem;
    overflow: auto;
    padding-inline-start: var(--gap-5);
    overflow-wrap: anywhere;
  }
  fieldset {
    margin: 0;
    padding: 0;
    border: 0;
  }
  legend {
    padding: 0;
    font-size: var(--text-small);
    font-weight: 550;
    color: var(--ink-soft);
  }
  label {
    display: flex;
    align-items: center;
    gap: var(--gap-2);
    min-height: var(--target);
  }
  div {
    display: flex;
    flex-wrap: wrap;
    justify-content: flex-end;
    gap: var(--gap-2);
  }
  input {
    margin: 0;
  }
  .problem {
    color: var(--danger);
  }
  .note {
    font-size: var(--text-small);
    color: var(--ink-soft);
  }
</style>
