<!-- The settings of a bucket, one card each. -->
<script lang="ts">
  import { untrack } from 'svelte'
  import { usage } from '../api/account'
  import * as admin from '../api/admin'
  import * as api from '../api/buckets'
  import { ApiError } from '../api/http'
  import * as remotesApi from '../api/remotes'
  import { Asked } from '../app/asked.svelte'
  import { bucketAddress, router } from '../app/route.svelte'
  import { toasts } from '../app/toasts.svelte'
  import { attempt } from '../folder/actions'
  import BucketClass from '../panels/BucketClass.svelte'
  import BucketMirror from '../panels/BucketMirror.svelte'
  import BucketQuota from '../panels/BucketQuota.svelte'
  import BucketSource from '../panels/BucketSource.svelte'
  import BucketTeams from '../panels/BucketTeams.svelte'
  import RuleCard from '../panels/RuleCard.svelte'
  import SettingCard from '../panels/SettingCard.svelte'
  import SettingCards from '../panels/SettingCards.svelte'
  import * as settings from '../panels/settings'
  import Usage from '../panels/Usage.svelte'
  import Button from '../ui/Button.svelte'
  import Card from '../ui/Card.svelte'
  import Choice from '../ui/Choice.svelte'
  import Field from '../ui/Field.svelte'
  import Icon from '../ui/Icon.svelte'
  import Page from '../ui/Page.svelte'
  import ShortForm from '../ui/ShortForm.svelte'
  import Waiting from '../ui/Waiting.svelte'
  import { bytes, t } from '../words/words'

  const { name, isAdmin }: { name: string; isAdmin: boolean } = $props()
  /** `undefined` until the first answer, and `null` if the user has no such bucket. */
  let bucket = $state.raw<api.Bucket | null>()
  let typed = $state('')
  /** Whether the server has found something that the counters did not show, such as new objects or marks of deletions. */
  let isKnownNotEmpty = $state(false)

  const { asCount, asTyped } = settings
  const modes = [
    ['COMPLIANCE', t('lock_compliance')],
    ['GOVERNANCE', t('lock_governance')],
  ] as const

  const keepsVersions = $derived(bucket?.versioning === 'enabled')
  const ofDrive = $derived(bucket?.versioning === 'revisions' ? t('setting_of_drive') : '')
  const isEmpty = $derived(!isKnownNotEmpty && bucket?.versions === 0 && bucket.bytes === 0)

  const limited = new Asked(async () => (await admin.buckets()).find((one) => one.name === name) ?? null)
  const targets = new Asked(admin.targets)
  const remotes = new Asked(remotesApi.list)
  const tiers = new Asked(remotesApi.tiers)
  if (untrack(() => isAdmin)) void Promise.all([limited.ask(), targets.ask(), remotes.ask(), tiers.ask()])
  const classes = $derived(tiers.value?.map((tier) => tier.class) ?? [])
  /** A mirror is a replication rule, so that card is read again after each change of one. */
  let mirrorChanges = $state(0)

  void load()
  function load() {
    return attempt(async () => (bucket = (await api.buckets()).find((one) => one.name === name) ?? null))
  }

  const remove = () =>
    attempt(async () => {
      try {
        // Objects are deleted only after the name was typed, because the counters may be as old as the page.
        await api.deleteBucket(name, !isEmpty)
      } catch (error) {
        if (isEmpty && error instanceof ApiError && error.code === 'conflict') {
          await load()
          isKnownNotEmpty = true
        }
        throw error
      }
      toasts.say(t('bucket_deleted', { name }))
      router.go('/buckets', { replace: true })
    })
</script>

<Page title={t('bucket_settings_of', { name })}>
  {#snippet actions()}
    <Button onclick={() => router.go(bucketAddress(name))}><Icon name="folder" size={18} />{t('bucket_files')}</Button>
  {/snippet}
  {#if bucket}
    <SettingCards>
      <SettingCard {bucket} title={t('public_title')} text={t('public_text')} form={settings.publicAccess} changed={load}>
        {#snippet children(values)}
          <div>
            <label><input type="checkbox" bind:checked={values.files} />{t('public_files')}</label>
            <label><input type="checkbox" disabled={!values.files} bind:checked={values.names} />{t('public_names')}</label>
          </div>
          {#if !ofDrive}<BucketTeams bind:teams={values.teams} />{/if}
        {/snippet}
      </SettingCard>
      <SettingCard
        {bucket}
        title={t('versioning_title')}
        text={t('versions_text')}
        form={settings.versions}
        barrier={bucket.object_lock ? t('versions_of_locked') : ofDrive}
        changed={load}
      >
        {#snippet children(values)}<label><input type="checkbox" bind:checked={values.kept} />{t('bucket_keep_versions')}</label>{/snippet}
      </SettingCard>
      <RuleCard {bucket} setting="lifecycle" {classes} />
      <SettingCard
        {bucket}
        title={t('lock_title')}
        text={t('lock_text')}
        form={settings.lock}
        barrier={keepsVersions ? '' : ofDrive || t('lock_needs_versions')}
        changed={load}
      >
        {#snippet children(values)}
          <div class="fields">
            <Field label={t('lock_days')} {...asCount} required={!bucket?.object_lock} bind:value={values.days} />
            <Choice label={t('lock_mode')} options={modes} bind:value={values.mode} />
          </div>
        {/snippet}
      </SettingCard>
      <SettingCard {bucket} title={t('encryption_title')} text={t('encryption_text')} form={settings.encryption}>
        {#snippet children(values)}
          <label><input type="checkbox" bind:checked={values.on} />{t('encryption_on')}</label>
          {#if values.on}
            <div class="fields"><Field label={t('encryption_key')} {...asTyped} bind:value={values.key} /></div>
          {/if}
        {/snippet}
      </SettingCard>
      <SettingCard
        {bucket}
        title={t('copies_title')}
        text={t('copies_text')}
        form={settings.copies}
        revision={mirrorChanges}
        barrier={bucket.object_lock ? t('copies_of_locked') : keepsVersions ? '' : t('copies_need_versions')}
      >
        {#snippet children(values)}
          <div class="fields">
            <Field label={t('copies_bucket')} {...asTyped} bind:value={values.bucket} />
            <Field label={t('copies_region')} {...asTyped} bind:value={values.region} />
          </div>
          <label><input type="checkbox" bind:checked={values.existing} />{t('copies_existing')}</label>
        {/snippet}
      </SettingCard>
      <SettingCard {bucket} title={t('events_title')} text={t('events_text')} form={settings.events}>
        {#snippet children(values)}
          <Field label={t('events_target')} {...asTyped} list="targets" bind:value={values.target} />
          <datalist id="targets">
            {#each targets.value ?? [] as target (target.id)}<option value={target.id}>{target.url}</option>{/each}
          </datalist>
          {#if values.target}
            <div>
              {#each settings.eventKinds as kind (kind)}
                <label><input type="checkbox" bind:checked={values[kind]} />{t(`events_${kind}`)}</label>
              {/each}
            </div>
            <div class="fields">
              <Field label={t('expiry_prefix')} {...asTyped} placeholder="inbox/" bind:value={values.prefix} />
              <Field label={t('events_suffix')} {...asTyped} placeholder=".jpg" bind:value={values.suffix} />
            </div>
          {/if}
        {/snippet}
      </SettingCard>
      <RuleCard {bucket} setting="cors" />
      <SettingCard {bucket} title={t('website_title')} text={t('website_text')} form={settings.website}>
        {#snippet children(values)}
          <label><input type="checkbox" bind:checked={values.on} />{t('website_on')}</label>
          {#if values.on}
            <div class="fields">
              <Field label={t('website_index')} {...asTyped} required bind:value={values.index} />
              <Field label={t('website_error')} {...asTyped} placeholder="404.html" bind:value={values.error} />
            </div>
            {#if !bucket?.public}<p>{t('website_private')}</p>{/if}
          {/if}
        {/snippet}
      </SettingCard>
      <SettingCard {bucket} title={t('object_tags')} text={t('tags_text')} form={settings.tags}>
        {#snippet children(values)}
          <Field label={t('tags_pairs')} {...asTyped} placeholder="team=web, stage=test" bind:value={values.pairs} />
        {/snippet}
      </SettingCard>
      <Card title={t('usage')}><Usage load={usage} bucket={name} /></Card>
      {#if isAdmin}
        <Card title={t('bucket_quota')}>
          <Waiting answer={limited} />
          {#if limited.value}<BucketQuota bucket={limited.value} changed={limited.ask} />{/if}
        </Card>
      {/if}
      {#if isAdmin && !ofDrive}
        <Card title={t('storage_class')}>
          {#if limited.value}<BucketClass bucket={limited.value} {classes} changed={limited.ask} />{/if}
        </Card>
        <Card title={t('mirror_title')}>
          <Waiting answer={remotes} />
          {#if remotes.value}<BucketMirror bucket={name} remotes={remotes.value} changed={() => mirrorChanges++} />{/if}
        </Card>
        <Card title={t('source_title')}>
          <Waiting answer={remotes} />
          {#if remotes.value}<BucketSource bucket={name} remotes={remotes.value} changed={load} />{/if}
        </Card>
      {/if}
      <Card title={t('bucket_delete')}>
        <p>{isEmpty ? t('bucket_delete_empty') : t('bucket_delete_text', { count: bucket.objects, size: bytes(bucket.bytes) })}</p>
        <ShortForm submit={remove}>
          {#if !isEmpty}<Field label={t('bucket_delete_name')} autocomplete="off" spellcheck={false} bind:value={typed} />{/if}
          <Button type="submit" danger disabled={!isEmpty && typed !== name}>{t('purge')}</Button>
        </ShortForm>
      </Card>
    </SettingCards>
  {:else if bucket === null}
    <p role="alert">{t('bucket_foreign')}</p>
  {:else}
    <p role="status">{t('loading')}</p>
  {/if}
</Page>
