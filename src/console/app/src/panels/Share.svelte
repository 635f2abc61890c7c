<!-- Shares an entry with people or by a link, and lists its links. -->
<script lang="ts">
  import * as links from '../api/links'
  import type { Entry, Role, ShareLink } from '../api/types'
  import { attempt } from '../folder/actions'
  import Button from '../ui/Button.svelte'
  import Dialog from '../ui/Dialog.svelte'
  import Field from '../ui/Field.svelte'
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
  let existing = $state.raw<ShareLink[]>([])

  const load = () => attempt(async () => (existing = await links.list(entry.path)))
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
        max_downloads: downloads ? Number(downloads) : undefined,
      }),
    )
    if (!created) return
    password = ''
    await load()
  }
</script>

<Dialog title={t('share_title', { name: entry.name })} {close}>
  <h3>{t('share_people')}</h3>
  <Members path={entry.path} />
  <h3>{t('share_by_link')}</h3>
  <form onsubmit={submit}>
    <fieldset>
      <legend>{t('share_role')}</legend>
      {#each roles as name (name)}
        <label><input type="radio" name="role" value={name} bind:group={role} />{t(`role_${name}`)}</label>
      {/each}
    </fieldset>
    <div class="two">
      <Field label={t('share_expires')} type="date" bind:value={expires} />
      <Field label={t('share_downloads')} type="number" min="1" bind:value={downloads} />
    </div>
    <Field label={t('share_password')} type="password" autocomplete="new-password" bind:value={password} />
    <Button type="submit" weight="main">{t('share_create')}</Button>
  </form>
  {#if existing.length > 0}
    <h3>{t('share_existing')}</h3>
    <ul>
      {#each existing as link (link.id)}<LinkRow {link} changed={load} />{/each}
    </ul>
  {/if}
</Dialog>

<style>
  form {
    display: grid;
    gap: var(--gap-4);
  }
  fieldset {
    display: grid;
    margin: 0;
    padding: 0;
    border: 0;
  }
  h3 {
    font-size: 1rem;
    font-weight: 600;
  }
  h3 ~ h3 {
    padding-top: var(--gap-3);
    border-top: 1px solid var(--line);
  }
  h3 + ul :global(li:first-child) {
    padding-top: 0;
    border-top: 0;
  }
  legend {
    padding: 0;
    font-size: var(--text-small);
    font-weight: 550;
    color: var(--ink-soft);
  }
  fieldset label {
    display: flex;
    align-items: center;
    gap: var(--gap-2);
    min-height: var(--target-small);
    accent-color: var(--clay);
  }
  .two {
    display: grid;
    grid-template-columns: 1fr 1fr;
    align-items: end;
    gap: var(--gap-3);
  }
</style>
