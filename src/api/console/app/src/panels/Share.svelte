<!-- Shares an entry by a link or with people. Its links come first, because copying one is the most common wish. -->
<script lang="ts">
  import * as links from '../api/links'
  import { homeOf } from '../api/place'
  import type { Entry, Role, ShareLink } from '../api/types'
  import { toasts } from '../app/toasts.svelte'
  import { attempt } from '../folder/actions'
  import { shared } from '../folder/shared.svelte'
  import Button from '../ui/Button.svelte'
  import Choice from '../ui/Choice.svelte'
  import Dialog from '../ui/Dialog.svelte'
  import Field from '../ui/Field.svelte'
  import Icon from '../ui/Icon.svelte'
  import { t } from '../words/words'
  import LinkRow from './LinkRow.svelte'
  import Members from './Members.svelte'

  const { entry, close }: { entry: Entry; close: () => void } = $props()
  // Only folders can be shared for uploads (`drop`).
  const roles: Role[] = $derived(entry.type === 'folder' ? ['view', 'edit', 'drop'] : ['view', 'edit'])
  let role = $state<Role>('view')
  let expires = $state('')
  let password = $state('')
  let downloads = $state('')
  let existing = $state.raw<ShareLink[]>()
  let isAdding = $state(false)

  async function load() {
    const all = await attempt(() => links.list(entry.path))
    existing = all?.sort((a, b) => b.created.localeCompare(a.created)) ?? existing ?? []
  }
  void load()

  async function submit(event: SubmitEvent) {
    event.preventDefault()
    const created = await attempt(() =>
      links.create({
        path: entry.path,
        role,
        // The link works until the end of the chosen day in local time.
        expires: expires ? new Date(`${expires}T23:59:59`).toISOString() : undefined,
        password: password || undefined,
        max_downloads: downloads && role !== 'drop' ? Number(downloads) : undefined,
      }),
    )
    if (!created) return
    // Some browsers refuse this long after a click. The new link has a button for it.
    if (created.url) navigator.clipboard?.writeText(created.url).then(() => toasts.say(t('share_copied')), () => {})
    await load()
    password = ''
    isAdding = false
  }

  /** Enter then copies the link, unless the user is already somewhere else. */
  function focusCopy(list: HTMLElement) {
    if (!document.activeElement?.matches('input, select')) list.querySelector('button')?.focus()
  }
</script>

<Dialog title={t('share_title', { name: entry.name })} {close}>
  {#if !existing}
    <p>{t('loading')}</p>
  {:else}
    <h3>{t('share_by_link')}</h3>
    {#if existing.length > 0}
      <ul {@attach focusCopy}>
        {#each existing as link (link.id)}<LinkRow {link} changed={load} />{/each}
      </ul>
    {/if}
    {#if existing.length === 0 || isAdding}
      <form onsubmit={submit}>
        <Button type="submit" weight="main"><Icon name="link" size={18} />{t('share_create_copy')}</Button>
        <Choice label={t('share_role')} bind:value={role} options={roles.map((name) => [name, t(`role_${name}`)] as const)} />
        <details>
          <summary>{t('share_terms')}</summary>
          <div class="terms">
            <Field label={t('share_expires')} type="date" bind:value={expires} />
            {#if role !== 'drop'}<Field label={t('share_downloads')} type="number" min="1" bind:value={downloads} />{/if}
            <Field label={t('share_password')} type="password" autocomplete="new-password" bind:value={password} />
          </div>
        </details>
      </form>
    {:else}
      <div><Button onclick={() => (isAdding = true)}><Icon name="plus" size={18} />{t('share_another')}</Button></div>
    {/if}
    <h3>{t('share_people')}</h3>
    {#if shared.isInSpace(entry.path)}<p>{t('space_has_access', { name: shared.title(homeOf(entry.path)) })}</p>{/if}
    <Members path={entry.path} />
  {/if}
</Dialog>

<style>
  form,
  .terms {
    display: grid;
    gap: var(--gap-3);
  }
  h3 {
    font-size: 1rem;
    font-weight: 600;
  }
  h3 ~ h3 {
    padding-top: var(--gap-3);
    border-top: 1px solid var(--line);
  }
  ul :global(li:first-child) {
    padding-top: 0;
    border-top: 0;
  }
  ul :global(li:last-child) {
    padding-bottom: 0;
  }
  summary {
    padding-block: var(--gap-2);
    color: var(--clay);
    cursor: pointer;
  }
</style>
