<!-- The form with which an administrator chooses the default storage class of a bucket. -->
<script lang="ts">
  import { untrack } from 'svelte'
  import * as admin from '../api/admin'
  import { toasts } from '../app/toasts.svelte'
  import { attempt } from '../folder/actions'
  import Button from '../ui/Button.svelte'
  import ShortForm from '../ui/ShortForm.svelte'
  import { t } from '../words/words'
  import ClassField from './ClassField.svelte'
  import Summary from './Summary.svelte'

  const { bucket, classes, changed }: { bucket: admin.Bucket; classes: string[]; changed: () => Promise<unknown> } = $props()
  const current = $derived(bucket.storage_class || 'STANDARD')
  let typed = $state(untrack(() => current))

  const save = () =>
    attempt(async () => {
      await admin.setBucketClass(bucket.name, typed)
      toasts.say(t('user_saved'))
      await changed()
    })
</script>

<Summary now={t('now_class', { name: current })} text={t('bucket_class_text')} />
<ShortForm submit={save}>
  <ClassField label={t('bucket_class')} configured={['STANDARD', ...classes]} bind:value={typed} />
  <Button type="submit">{t('save')}</Button>
</ShortForm>
