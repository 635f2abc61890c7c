<!-- Asks to whom a folder is given. -->
<script lang="ts">
  import { suggest } from '../api/members'
  import * as transfers from '../api/transfers'
  import type { Entry } from '../api/types'
  import { jobs } from '../app/jobs.svelte'
  import { shared } from '../folder/shared.svelte'
  import Button from '../ui/Button.svelte'
  import Dialog from '../ui/Dialog.svelte'
  import Field from '../ui/Field.svelte'
  import ShortForm from '../ui/ShortForm.svelte'
  import { inWords } from '../words/errors'
  import { t } from '../words/words'

  const { entry, close }: { entry: Entry; close: () => void } = $props()
  const TYPING_MS = 150
  const id = $props.id()
  let user = $state('')
  let problem = $state('')
  let busy = $state(false)
  let suggested = $state.raw<string[]>([])
  let input = $state<HTMLInputElement>()

  $effect(() => input?.focus())
  $effect(() => {
    const [typed, left] = [user.trim(), new AbortController()]
    const timer = setTimeout(() => typed && suggest(typed, left.signal).then((names) => (suggested = names.users), () => {}), TYPING_MS)
    return () => {
      clearTimeout(timer)
      left.abort()
    }
  })

  async function give() {
    busy = true
    try {
      await transfers.give(entry.path, user.trim())
      jobs.given++
      close()
    } catch (error) {
      problem = inWords(error)
    }
    busy = false
  }
</script>

<Dialog title={t('give_title', { name: entry.name })} {close}>
  <p>{t('give_text')}</p>
  <ShortForm submit={give}>
    <Field label={t('give_user')} required autocomplete="off" autocapitalize="none" list={id} {problem} bind:value={user} bind:input />
    <datalist {id}>{#each suggested as name (name)}<option value={name}></option>{/each}{#each shared.spaces.filter(({ role }) => role !== 'viewer') as { root, name, title } (root)}<option value={name}>{title}</option>{/each}</datalist>
    <Button type="submit" weight="main" disabled={busy}>{t('give_submit')}</Button>
  </ShortForm>
</Dialog>
