<!-- Deleted entries, which can be restored. -->
<script lang="ts">
  import * as files from '../api/files'
  import type { TrashItem } from '../api/types'
  import { toasts } from '../app/toasts.svelte'
  import { attempt } from '../folder/actions'
  import { iconOf } from '../folder/kind'
  import { nameOf } from '../folder/path'
  import Button from '../ui/Button.svelte'
  import Icon from '../ui/Icon.svelte'
  import Page from '../ui/Page.svelte'
  import ConfirmPurge from '../ui/ConfirmPurge.svelte'
  import { dateTime, t } from '../words/words'

  const PAGES_MAX = 20
  let items = $state.raw<TrashItem[]>([])
  let loading = $state(true)
  let sure = $state.raw<TrashItem | 'all' | null>(null)

  const load = () =>
    attempt(async () => {
      const found: TrashItem[] = []
      let cursor: string | undefined
      for (let page = 0; page < PAGES_MAX; page++) {
        const answer = await files.listTrash(cursor)
        found.push(...answer.items)
        if (!answer.has_more) break
        cursor = answer.cursor
      }
      items = found
      loading = false
    })
  void load()

  const restore = (item: TrashItem) =>
    attempt(async () => {
      const entry = await files.undelete(item.trashed)
      toasts.say(t('trash_restored', { path: entry.path }))
      await load()
    })

  function purge(what: TrashItem | 'all') {
    sure = null
    void attempt(async () => {
      await (what === 'all' ? files.emptyTrash() : files.purge(what.trashed))
      await load()
    })
  }
</script>

<Page title={t('nav_trash')}>
  {#snippet actions()}
    {#if items.length > 0}<Button danger onclick={() => (sure = 'all')}>{t('trash_purge_all')}</Button>{/if}
  {/snippet}
  {#if items.length === 0}<p class="none">{loading ? t('loading') : t('trash_empty')}</p>{/if}
  <ul>
    {#each items as item (item.trashed)}
      <li>
        <span class="icon"><Icon name={iconOf(item.entry)} /></span>
        <div class="words">
          <p class="name">{nameOf(item.path)}</p>
          <p class="from">{item.path} · {t('trash_deleted_at', { date: dateTime(item.deleted) })}</p>
        </div>
        <div class="buttons">
          <Button onclick={() => restore(item)}>{t('trash_restore')}</Button>
          <Button weight="quiet" danger onclick={() => (sure = item)}>{t('purge')}</Button>
        </div>
      </li>
    {/each}
  </ul>
</Page>

{#if sure}
  {@const what = sure}
  <ConfirmPurge title={what === 'all' ? t('trash_purge_all') : nameOf(what.path)} close={() => (sure = null)} purge={() => purge(what)} />
{/if}

<style>
  ul:not(:empty) {
    background: var(--surface);
    border: 1px solid var(--line);
    border-radius: var(--radius-large);
  }
  li {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: var(--gap-2) var(--gap-3);
    padding: var(--gap-2) var(--gap-4);
  }
  li + li {
    border-top: 1px solid var(--line);
  }
  .icon {
    display: flex;
    color: var(--ink-soft);
  }
  .words {
    flex: 1 1 12rem;
    min-width: 0;
    overflow-wrap: anywhere;
  }
  .buttons {
    display: flex;
    gap: var(--gap-2);
    margin-inline-start: auto;
  }
  .from,
  .none {
    font-size: var(--text-small);
    color: var(--ink-soft);
  }
</style>
