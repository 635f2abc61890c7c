<!-- The card of a bucket's Lifecycle or CORS rules, with the fields of one rule. -->
<script lang="ts">
  import type { Bucket } from '../api/buckets'
  import Button from '../ui/Button.svelte'
  import Choice from '../ui/Choice.svelte'
  import Field from '../ui/Field.svelte'
  import IconButton from '../ui/IconButton.svelte'
  import { t } from '../words/words'
  import ClassField from './ClassField.svelte'
  import { cors, corsMethods, lifecycle } from './rules'
  import SettingCard from './SettingCard.svelte'
  import { asCount, asTyped } from './settings'

  /** `classes` are the storage classes that have a tier, as far as the user may know them. */
  const { bucket, setting, classes = [] }: { bucket: Bucket; setting: 'lifecycle' | 'cors'; classes?: string[] } = $props()
  const expiries = (['never', 'days', 'date', 'markers'] as const).map((name) => [name, t(`expiry_${name}`)] as const)
</script>

{#if setting === 'lifecycle'}
  <SettingCard {bucket} title={t('expiry_title')} text={t('expiry_text')} form={lifecycle} barrier={bucket.versioning === 'revisions' ? t('setting_of_drive') : ''}>
    {#snippet children(rule)}
      <div class="fields">
        <Field label={t('rule_name')} {...asTyped} maxlength={255} bind:value={rule.id} />
        <Field label={t('rule_prefix_field')} {...asTyped} placeholder={t('rule_prefix_none')} bind:value={rule.prefix} />
      </div>
      {#if rule.conditions.length > 0}<p>{t('rule_kept', { conditions: rule.conditions.join(', ') })}</p>{/if}
      <div class="fields">
        <Choice label={t('expiry_current')} options={expiries} bind:value={rule.expiry} />
        {#if rule.expiry === 'days'}
          <Field label={t('expiry_days_field')} {...asCount} required bind:value={rule.days} />
        {:else if rule.expiry === 'date'}
          <Field label={t('expiry_date_field')} type="date" required bind:value={rule.date} />
        {/if}
      </div>
      <div class="fields">
        <Field label={t('expiry_old_days')} {...asCount} bind:value={rule.oldDays} />
        {#if rule.oldDays && !rule.isFirstForm}<Field label={t('expiry_old_kept')} {...asCount} bind:value={rule.oldKept} />{/if}
      </div>
      {#each rule.moves as move, index (move)}
        <div class="fields move">
          {#if move.date}
            <Field label={t('move_date')} type="date" required bind:value={() => move.date, (date) => (move.date = date || move.date)} />
          {:else}
            <Field label={t(move.isNoncurrent ? 'move_old_days' : 'move_days')} {...asCount} pattern="[0-9]+" required bind:value={move.days} />
          {/if}
          <ClassField label={t('move_class')} configured={classes} bind:value={move.storageClass} />
          <IconButton icon="trash" label={t('move_delete')} onclick={() => rule.moves.splice(index, 1)} />
        </div>
      {/each}
      <div class="adders">
        {#each bucket.versioning === 'off' ? [false] : [false, true] as isNoncurrent (isNoncurrent)}
          {const add = () => rule.moves.push({ isNoncurrent, days: '', date: '', kept: '', storageClass: classes[0] ?? '' })}
          <Button onclick={add}>{t(isNoncurrent ? 'move_add_old' : 'move_add')}</Button>
        {/each}
      </div>
      <!-- S3 refuses this beside a tag or a size, which uploads do not have. -->
      {#if rule.conditions.length === 0}<Field label={t('expiry_uploads')} {...asCount} bind:value={rule.uploadDays} />{/if}
      <label><input type="checkbox" bind:checked={rule.isEnabled} />{t('rule_enabled')}</label>
      <p>{t(bucket.versioning === 'enabled' ? 'expiry_warning_versions' : 'expiry_warning')}</p>
    {/snippet}
  </SettingCard>
{:else}
  <SettingCard {bucket} title={t('cors_title')} text={t('cors_text')} form={cors}>
    {#snippet children(rule)}
      <Field label={t('cors_origins')} {...asTyped} required placeholder="https://www.example.com" bind:value={rule.origins} />
      <fieldset>
        <legend>{t('cors_methods')}</legend>
        {#each corsMethods as method (method)}
          {const toggle = () => (rule.methods = corsMethods.filter((one) => rule.methods.includes(one) !== (one === method)))}
          <label><input type="checkbox" checked={rule.methods.includes(method)} onchange={toggle} />{method}</label>
        {/each}
      </fieldset>
      <div class="fields">
        <Field label={t('cors_headers')} {...asTyped} bind:value={rule.headers} />
        <Field label={t('cors_exposed')} {...asTyped} bind:value={rule.exposed} />
      </div>
      <div class="fields">
        <Field label={t('cors_seconds')} {...asCount} pattern="[0-9]+" bind:value={rule.seconds} />
        <Field label={t('rule_name')} {...asTyped} maxlength={255} bind:value={rule.id} />
      </div>
    {/snippet}
  </SettingCard>
{/if}

<style>
  .fields.move > :global(.field) {
    flex-basis: 9rem;
  }
  .fields.move > :global(button) {
    flex: none;
  }
  .adders {
    display: flex;
    flex-wrap: wrap;
    gap: var(--gap-2);
  }
  fieldset {
    display: flex;
    flex-wrap: wrap;
    gap: 0 var(--gap-3);
    margin: 0;
    padding: 0;
    border: 0;
  }
  legend,
  p {
    padding: 0;
    font-size: var(--text-small);
    color: var(--ink-soft);
  }
  legend {
    font-weight: 550;
  }
</style>
