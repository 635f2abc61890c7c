<!-- The form with which an administrator limits the size of a bucket. -->
<script lang="ts">
  import { untrack } from 'svelte'
  import * as admin from '../api/admin'
  import { toasts } from '../app/toasts.svelte'
  import { attempt } from '../folder/actions'
  import Button from '../ui/Button.svelte'
  import ShortForm from '../ui/ShortForm.svelte'
  import SizeField from '../ui/SizeField.svelte'
  import { t, usedOf } from '../words/words'

  const { bucket, changed }: { bucket: admin.Bucket; changed: () => Promise<unknown> } = $props()
  let quota = $state(untrack(() => bucket.quota_bytes))

  const save = () =>
    attempt(async () => {
      await admin.setBucketQuota(bucket.name, quota)
      toasts.say(t('user_saved'))
      await changed()
    })
</script>

{#if bucket.versioning === 'revisions'}
  <p>{t('bucket_quota_drive', { name: bucket.owner })}</p>
{:else}
  <div>
    <p><strong>{bucket.quota_bytes === null ? t('now_quota_off') : usedOf(bucket.bytes, bucket.quota_bytes)}</strong></p>
    <p class="about">{t('bucket_quota_text')}</p>
  </div>
  <ShortForm submit={save}>
    <SizeField label={t('user_quota')} bind:bytes={quota} />
    <Button type="submit">{t('save')}</Button>
  </ShortForm>
{/if}

<style>
  strong {
    font-weight: 600;
  }
  .about {
    font-size: var(--text-small);
    color: var(--ink-soft);
  }
</style>
