<!-- One object of a bucket, at the side: its preview, a link to it, its versions, tags and lock. -->
<script lang="ts">
  import { untrack } from 'svelte'
  import * as api from '../api/buckets'
  import type { ObjectVersion } from '../api/buckets'
  import { ApiError } from '../api/http'
  import type { Entry } from '../api/types'
  import { copyText, toasts } from '../app/toasts.svelte'
  import { attempt } from '../folder/actions'
  import { kindOf } from '../folder/kind'
  import { fileOf } from '../folder/objects.svelte'
  import Button from '../ui/Button.svelte'
  import Choice from '../ui/Choice.svelte'
  import ConfirmPurge from '../ui/ConfirmPurge.svelte'
  import Dialog from '../ui/Dialog.svelte'
  import Icon from '../ui/Icon.svelte'
  import IconButton from '../ui/IconButton.svelte'
  import { bytes, dateTime, harmless, t } from '../words/words'
  import Preview from './Preview.svelte'

  interface Props {
    bucket: string
    object: ObjectVersion
    /** The entries around it, which the preview goes through. */
    among: Entry[]
    may: Partial<api.Rights>
    /** Only the owner of a bucket restores. */
    isGuest: boolean
    close: () => void
    changed: () => Promise<void>
    remove: (entry: Entry) => void
  }
  const { bucket, object, among, may, isGuest, close, changed, remove }: Props = $props()

  const HOUR = 3600
  const spans = [
    [HOUR, t('link_hour')],
    [24 * HOUR, t('link_day')],
    [7 * 24 * HOUR, t('link_week')],
  ] as const
  const key = untrack(() => object.key)
  const name = key.split('/').findLast(Boolean) ?? key
  const folder = key.slice(0, key.lastIndexOf('/') + 1)

  /** The newest first. Only the object itself is known until the answer. */
  let versions = $state.raw<ObjectVersion[]>(untrack(() => [object]))
  let more = $state(false)
  let seconds = $state<number>(7 * 24 * HOUR)
  let link = $state('')
  let viewed = $state.raw<ObjectVersion | null>(null)
  let unwanted = $state.raw<ObjectVersion | null>(null)

  const head = $derived(versions[0] ?? object)
  const facts = $derived([head.media_type, bytes(head.size), dateTime(head.modified)])
  const details = $derived<[string, string][]>([
    [t('object_address'), `s3://${bucket}/${key}`],
    ...(head.version === 'null' ? [] : [[t('object_version'), head.version] as [string, string]]),
    ...(head.deleted ? [] : [[t('storage_class'), head.storage_class] as [string, string]]),
    ...head.headers.map(({ name, value }): [string, string] => [name, value]),
  ])

  if (untrack(() => may.list_versions)) void load()
  async function load(before?: string) {
    const page = await attempt(() => api.versions(bucket, key, before))
    if (!page) return
    versions = before ? [...versions, ...page.versions] : page.versions
    more = page.has_more
    if (versions.length === 0) close()
  }

  /** Without a version, brings a deleted object back. */
  const restore = (version?: string) =>
    attempt(async () => {
      await api.restore(bucket, { key, version })
      toasts.say(t(version ? 'version_restored' : 'object_restored', { name }))
      await Promise.all([load(), changed()])
    })

  const purge = (version: string) =>
    attempt(async () => {
      unwanted = null
      // While versioning is suspended, a new object takes over the id `null`.
      if (version === 'null' && (await api.versions(bucket, key)).versions[0]?.version === version) {
        await load()
        throw new ApiError(409, 'conflict', t('changed_meanwhile'))
      }
      const [result] = await api.remove(bucket, [{ key, version }])
      if (result?.error) throw new Error(result.error)
      await Promise.all([load(), changed()])
    })

  const share = () => attempt(async () => (link = await api.link(bucket, { key, seconds })))

  function lockOf({ held, retained_until: until, retention }: ObjectVersion): string {
    if (held) return t('object_held')
    if (!until || new Date(until) < new Date()) return ''
    return t(retention === 'compliance' ? 'object_retained' : 'object_governed', { date: dateTime(until) })
  }
</script>

<!-- Naming a version needs a permission of its own. -->
{#snippet file(version: ObjectVersion)}
  <a href={api.objectAddress(bucket, isGuest && version.latest ? { key } : version)} download={name}><Icon name="download" size={18} />{t('download')}</a>
  {#if kindOf(fileOf(version, folder)) !== 'other'}
    <Button weight="quiet" onclick={() => (viewed = version)}><Icon name="eye" size={18} />{t('preview')}</Button>
  {/if}
{/snippet}

<Dialog title={name} {close} side>
  {#if head.deleted}
    <p>{t('object_deleted_at', { date: dateTime(head.modified) })}</p>
    {#if !isGuest}<div class="buttons"><Button weight="main" onclick={() => restore()}><Icon name="history" size={18} />{t('trash_restore')}</Button></div>{/if}
  {:else}
    <p class="soft">{facts.join(' · ')}</p>
    {#if lockOf(head)}<p class="lock">{lockOf(head)}</p>{/if}
    {#if head.tags.length > 0}
      <ul class="tags" aria-label={t('object_tags')}>
        {#each head.tags as { name, value } (name)}<li>{name}: {value}</li>{/each}
      </ul>
    {/if}
    <div class="buttons">
      {@render file(head)}
      {#if may.delete}<Button weight="quiet" danger onclick={() => remove(fileOf(head, folder))}><Icon name="trash" size={18} />{t('delete')}</Button>{/if}
    </div>
    <section>
      <h3>{t('share_link')}</h3>
      <p class="soft">{t('link_text')}</p>
      <div class="link">
        <Choice label={t('link_works')} options={spans} onchange={() => (link = '')} bind:value={seconds} />
        <Button onclick={share}><Icon name="link" size={18} />{t('share_create')}</Button>
      </div>
      {#if link}
        <div class="link" role="status">
          <input type="text" readonly value={link} aria-label={t('share_link')} onfocus={(event) => event.currentTarget.select()} />
          <Button weight="main" onclick={() => copyText(link)}>{t('copy_text')}</Button>
        </div>
      {/if}
    </section>
  {/if}
  <section>
    <h3>{t('object_details')}</h3>
    <dl>
      {#each details as [term, value] (term)}
        <div>
          <dt class="soft">{term}</dt>
          <dd>{harmless(value)}<IconButton icon="copy" label="{t('copy_text')}: {term}" onclick={() => copyText(value)} /></dd>
        </div>
      {/each}
    </dl>
  </section>
  {#if versions.length > 1}
    <section>
      <h3>{t('versions')}</h3>
      <ul>
        {#each versions as version (version.version)}
          <li class="version" data-version={version.version}>
            <div class="when">
              <strong>{dateTime(version.modified)}</strong>
              {#if version.latest}<em>{t('version_head')}</em>{:else if may.delete_versions}<IconButton icon="trash" label={t('purge')} onclick={() => (unwanted = version)} />{/if}
            </div>
            <p class="soft">{version.deleted ? t('object_deleted') : [bytes(version.size), lockOf(version)].filter(Boolean).join(' · ')}</p>
            <div class="buttons">
              {#if !version.deleted}
                {@render file(version)}
                {#if !version.latest && !isGuest}
                  <Button weight="quiet" onclick={() => restore(version.version)}><Icon name="history" size={18} />{t('version_restore')}</Button>
                {/if}
              {/if}
            </div>
          </li>
        {/each}
      </ul>
      {#if more}<Button onclick={() => load(versions.at(-1)?.version)}>{t('version_more')}</Button>{/if}
    </section>
  {/if}
</Dialog>
{#if viewed}
  {const version = $derived(viewed)}
  <Preview
    entry={fileOf(version, folder)}
    among={version.latest ? among : []}
    addressOf={(key, inline) => api.objectAddress(bucket, version.latest ? { key } : version, inline)}
    close={() => (viewed = null)}
  />
{/if}
{#if unwanted}
  {const { version, modified } = $derived(unwanted)}
  <ConfirmPurge title={dateTime(modified)} close={() => (unwanted = null)} purge={() => purge(version)} />
{/if}

<style>
  section {
    display: grid;
    gap: var(--gap-2);
    padding-top: var(--gap-4);
    border-top: 1px solid var(--line);
  }
  h3 {
    font-size: var(--text);
  }
  .soft {
    font-size: var(--text-small);
    color: var(--ink-soft);
    overflow-wrap: anywhere;
  }
  dl,
  dd {
    margin: 0;
  }
  dd {
    display: flex;
    align-items: center;
    justify-content: space-between;
    font: var(--text-small) var(--font-mono);
    overflow-wrap: anywhere;
  }
  .lock {
    padding: var(--gap-2) var(--gap-3);
    font-size: var(--text-small);
    color: var(--warn);
    background: var(--warn-tint);
    border-radius: var(--radius);
  }
  .tags {
    display: flex;
    flex-wrap: wrap;
    gap: var(--gap-2);
  }
  .tags li,
  em {
    padding: 0 var(--gap-2);
    font-size: var(--text-small);
    font-style: normal;
    background: var(--surface-sunken);
    border-radius: var(--radius);
  }
  em {
    color: var(--good);
    background: var(--good-tint);
  }
  .buttons {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: var(--gap-1) var(--gap-2);
  }
  .buttons :global(button.quiet) {
    padding: 0 var(--gap-2);
  }
  a {
    display: flex;
    align-items: center;
    gap: var(--gap-2);
    min-height: var(--target);
    padding-inline-end: var(--gap-2);
  }
  .link {
    display: flex;
    flex-wrap: wrap;
    align-items: end;
    gap: var(--gap-3);
  }
  input {
    flex: 1 1 10rem;
    min-width: 0;
    min-height: var(--target);
    padding: 0 var(--gap-3);
    background: var(--surface-sunken);
    border: 1px solid var(--line);
    border-radius: var(--radius);
  }
  .when {
    display: flex;
    align-items: center;
    justify-content: space-between;
    min-height: var(--target);
  }
  .version {
    display: grid;
    padding: var(--gap-2) 0;
    border-top: 1px solid var(--line);
  }
</style>
