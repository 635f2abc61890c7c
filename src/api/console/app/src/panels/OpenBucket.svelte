<!-- Asks for the name of a bucket that somebody has opened to the user, and goes there if they may do anything in it. -->
<script lang="ts">
  import { rights } from '../api/buckets'
  import { ApiError } from '../api/http'
  import { router } from '../app/route.svelte'
  import { parsePlace } from '../folder/opened'
  import Button from '../ui/Button.svelte'
  import Dialog from '../ui/Dialog.svelte'
  import Field from '../ui/Field.svelte'
  import { inWords } from '../words/errors'
  import { t } from '../words/words'

  const { found, close }: { found: (place: string) => void; close: () => void } = $props()
  let typed = $state('')
  let problem = $state('')
  let input = $state<HTMLInputElement>()

  $effect(() => input?.focus())

  async function onsubmit(event: SubmitEvent) {
    event.preventDefault()
    const { name, folder, place, address } = parsePlace(typed)
    try {
      await rights(name, folder)
      found(place)
      router.go(address)
    } catch (error) {
      problem = error instanceof ApiError && !error.passing ? t('bucket_foreign') : inWords(error)
    }
  }
</script>

<Dialog title={t('bucket_open')} {close}>
  <form {onsubmit}>
    <p>{t('bucket_open_text')}</p>
    <Field label={t('bucket_name')} required autocomplete="off" autocapitalize="none" spellcheck={false} {problem} bind:value={typed} bind:input />
    <div><Button type="submit" weight="main">{t('open')}</Button></div>
  </form>
</Dialog>

<style>
  form {
    display: grid;
    gap: var(--gap-3);
  }
  p {
    color: var(--ink-soft);
  }
  div {
    display: flex;
    justify-content: flex-end;
  }
</style>
