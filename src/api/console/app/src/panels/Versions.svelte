<!-- The versions of a file, with author, time and device. Each can be restored. -->
<script lang="ts">
  import * as files from '../api/files'
  import type { FileEntry, Revision } from '../api/types'
  import { toasts } from '../app/toasts.svelte'
  import { attempt } from '../folder/actions'
  import { authorName } from '../folder/author'
  import { shared } from '../folder/shared.svelte'
  import Button from '../ui/Button.svelte'
  import Dialog from '../ui/Dialog.svelte'
  import Icon from '../ui/Icon.svelte'
  import IconButton from '../ui/IconButton.svelte'
  import ConfirmPurge from '../ui/ConfirmPurge.svelte'
  import { bytes, dateTime, t } from '../words/words'
  import Preview from './Preview.svelte'

  const { entry, close }: { entry: FileEntry; close: () => void } = $props()
  let list = $state<Revision[]>([])
  let more = $state(false)
  let shown = $state.raw<Revision | null>(null)
  let unwanted = $state.raw<Revision | null>(null)

  void load()

  async function load(before?: string) {
    const page = await attempt(() => files.revisions(entry.path, before))
    if (!page) return
    list = before ? [...list, ...page.entries] : page.entries
    more = page.has_more
  }

  async function restore(revision: Revision) {
    const restored = await attempt(() => files.restore(entry.path, revision.rev))
    if (!restored) return
    toasts.say(t('version_restored'))
    await load()
  }

  async function purge({ rev }: Revision) {
    unwanted = null
    const file = await attempt(() => files.deleteRevision(entry.path, rev))
    if (file) list = list.filter((revision) => revision.rev !== rev)
  }

  const change = (revision: Revision, what: { keep_forever?: boolean; label?: string }) =>
    attempt(async () => {
      await files.updateRevision(entry.path, revision.rev, what)
      Object.assign(revision, what)
    })
</script>

<Dialog title={t('versions_of', { name: entry.name })} {close} side>
  <ul>
    {#each list as revision (revision.rev)}
      <li data-rev={revision.rev}>
        <p class="when">
          {dateTime(revision.modified)}
          {#if revision.is_head}<span class="head">{t('version_head')}</span>{/if}
        </p>
        <p class="by">{t('version_by', { author: authorName(revision), device: revision.device, size: bytes(revision.size) })}</p>
        {#if shared.isManaged(entry.path)}
          <input
            type="text"
            aria-label={t('version_label')}
            placeholder={t('version_label')}
            value={revision.label ?? ''}
            onchange={(event) => void change(revision, { label: event.currentTarget.value })}
          />
          <div class="keep">
            <label>
              <input type="checkbox" checked={revision.keep_forever} onchange={(event) => void change(revision, { keep_forever: event.currentTarget.checked })} />
              {t('version_keep')}
            </label>
            {#if !revision.is_head}<IconButton icon="trash" label={t('purge')} onclick={() => (unwanted = revision)} />{/if}
          </div>
        {/if}
        <div class="buttons">
          <Button weight="quiet" onclick={() => (shown = revision)}><Icon name="eye" size={18} />{t('preview')}</Button>
          <a class="download" href={files.contentAddress(entry.path, { rev: revision.rev })} download={entry.name}><Icon name="download" size={18} />{t('download')}</a>
          {#if !revision.is_head}<Button onclick={() => restore(revision)}><Icon name="history" size={18} />{t('version_restore')}</Button>{/if}
        </div>
      </li>
    {/each}
  </ul>
  {#if more}<Button onclick={() => load(list.at(-1)?.rev)}>{t('version_more')}</Button>{/if}
</Dialog>
{#if shown}
  {const { rev, size } = $derived(shown)}
  <Preview entry={{ ...entry, rev, size }} among={[]} thumbnailOf={files.thumbnailAddress} addressOf={(path, inline) => files.contentAddress(path, { rev, inline })} close={() => (shown = null)} />
{/if}
{#if unwanted}
  {const revision = $derived(unwanted)}
  <ConfirmPurge title={dateTime(revision.modified)} close={() => (unwanted = null)} purge={() => purge(revision)} />
{/if}

<style>
  li {
    display: grid;
    gap: var(--gap-2);
    padding: var(--gap-4) 0;
    border-top: 1px solid var(--line);
  }
  .when {
    font-weight: 600;
  }
  .head {
    margin-inline-start: var(--gap-2);
    padding: 0.1rem var(--gap-2);
    font-size: var(--text-small);
    color: var(--good);
    background: var(--good-tint);
    border-radius: 1rem;
  }
  .by {
    color: var(--ink-soft);
    font-size: var(--text-small);
  }
  input[type='text'] {
    min-height: var(--target-small);
    padding: 0 var(--gap-2);
    background: var(--surface);
    border: 1px solid var(--line-strong);
    border-radius: var(--radius);
  }
  input::placeholder {
    color: var(--ink-soft);
    opacity: 1;
  }
  label,
  .keep,
  .buttons,
  .download {
    display: flex;
    align-items: center;
    gap: var(--gap-2);
  }
  label {
    min-height: var(--target-small);
    accent-color: var(--clay);
  }
  .keep,
  .buttons {
    justify-content: space-between;
    min-height: var(--target);
  }
  .buttons {
    flex-wrap: wrap;
    gap: var(--gap-1);
  }
  .buttons :global(button) {
    padding: 0 var(--gap-2);
  }
</style>
