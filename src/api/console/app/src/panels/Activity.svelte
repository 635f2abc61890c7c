<!-- What happened last to the entries below a folder, the newest first. -->
<script lang="ts">
  import * as files from '../api/files'
  import type { Happening } from '../api/types'
  import { driveAddress, router } from '../app/route.svelte'
  import { authorName } from '../folder/author'
  import { iconOf } from '../folder/kind'
  import { nameOf, parentOf } from '../folder/path'
  import { shared } from '../folder/shared.svelte'
  import Button from '../ui/Button.svelte'
  import Dialog from '../ui/Dialog.svelte'
  import Icon from '../ui/Icon.svelte'
  import Notice from '../ui/Notice.svelte'
  import { inWords } from '../words/errors'
  import { dateTime, harmless, shortDate, t } from '../words/words'

  const { folder, close }: { folder: string; close: () => void } = $props()
  /** Pages may be empty, because each reads only a part of the drive's changes. */
  const REQUESTS_MAX = 10
  let events = $state.raw<Happening[]>([])
  let cursor = $state<string | null>()
  let loading = $state(false)
  let error = $state.raw<unknown>(null)

  async function load() {
    ;[loading, error] = [true, null]
    try {
      for (let requests = 0; requests < REQUESTS_MAX; requests++) {
        const page = await files.activity(folder, { cursor })
        ;[events, cursor] = [[...events, ...page.events], page.cursor ?? null]
        if (!cursor || page.events.length > 0) break
      }
    } catch (failure) {
      error = failure
    }
    loading = false
  }
  void load()

  const what = ({ action, former_name }: Happening) => (former_name ? t('activity_renamed_from', { name: former_name }) : t(`activity_${action}`))
</script>

<Dialog title={t('activity_of', { name: shared.title(folder) })} {close} side>
  <ul>
    {#each events as event (event)}
      {const { entry, action, time } = $derived(event)}
      {const parent = $derived(parentOf(entry.path))}
      <li>
        <Icon name={entry.type !== 'removed' ? iconOf(entry) : action === 'deleted' ? 'trash' : 'move'} />
        <div>
          {#if entry.type === 'removed'}
            <p>{harmless(nameOf(entry.path))}</p>
          {:else}
            <a href={driveAddress(entry.type === 'folder' ? entry.path : parent)} onclick={(click) => (router.follow(click), close())}>{harmless(entry.name)}</a>
          {/if}
          <p class="soft" title={dateTime(time)}>{[what(event), authorName(event), shortDate(time)].filter(Boolean).join(' · ')}</p>
          {#if parent !== folder}<p class="soft">{t('activity_in', { folder: parent.slice(folder.length + 1) })}</p>{/if}
        </div>
      </li>
    {/each}
  </ul>
  {#if error}<Notice>{inWords(error)}</Notice>{/if}
  {#if cursor !== null}
    <Button disabled={loading} onclick={load}>{t(loading ? 'loading' : error ? 'try_again' : 'version_more')}</Button>
  {:else if events.length === 0}
    <p>{t('activity_none')}</p>
  {/if}
</Dialog>

<style>
  li {
    display: flex;
    align-items: center;
    gap: var(--gap-3);
    padding: var(--gap-2) 0;
    overflow-wrap: anywhere;
    border-top: 1px solid var(--line);
  }
  a {
    font-weight: 550;
    color: inherit;
    text-decoration: none;
  }
  a:hover {
    text-decoration: underline;
  }
  .soft {
    font-size: var(--text-small);
    color: var(--ink-soft);
  }
</style>
