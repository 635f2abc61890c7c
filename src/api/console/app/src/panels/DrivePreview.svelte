<!-- The preview of the file of a drive that the URL names, with the actions on it. -->
<script lang="ts">
  import { untrack } from 'svelte'
  import { fileText } from '../api/contents'
  import * as files from '../api/files'
  import type { Entry, FileEntry } from '../api/types'
  import { dialogs } from '../app/dialogs.svelte'
  import { router } from '../app/route.svelte'
  import { toasts } from '../app/toasts.svelte'
  import { menuOf } from '../folder/actions'
  import type { Item } from '../folder/EntryMenu.svelte'
  import { folder } from '../folder/folder.svelte'
  import { office } from '../folder/office.svelte'
  import { parentOf } from '../folder/path'
  import Notice from '../ui/Notice.svelte'
  import { inWords } from '../words/errors'
  import { managing, t } from '../words/words'
  import Preview from './Preview.svelte'

  const { path }: { path: string } = $props()
  let fetched = $state.raw<{ path: string; entry: Entry }>()
  const isInFolder = $derived(router.route.page === 'drive' && router.route.path === parentOf(path))
  const among = $derived(isInFolder ? folder.entries : dialogs.previewedAmong)
  const found = $derived(fetched?.path === path ? fetched.entry : among.find((other) => other.path === path))
  const entry = $derived(found?.type === 'file' ? found : undefined)

  // No list has the file if its address was opened directly, and a dialog may have changed it.
  $effect(() => {
    if (dialogs.open) return
    const asked = path
    let isWanted = true
    files.metadata(asked).then(
      (now) => isWanted && (now.type === 'file' ? (fetched = { path: asked, entry: now }) : router.closePreview()),
      (error: unknown) => isWanted && !untrack(() => entry) && (router.closePreview(), toasts.failed(error)),
    )
    return () => (isWanted = false)
  })

  /** The link in the mail about a mention asks for them. */
  let showsComments = $state(new URLSearchParams(location.search).has('comments'))

  const itemsOf = (file: FileEntry): Item[] => [
    ...menuOf([file], []).filter(({ word }) => ['edit', 'share', 'versions'].includes(word)),
    { word: 'comments', icon: 'comment', run: () => (showsComments = !showsComments) },
  ]
</script>

{#snippet comments(file: FileEntry)}
  <section aria-label={t('comments')}>
    {#await managing(import('./Comments.svelte')) then { default: Comments }}
      {#key file.id}<Comments of={file.id} />{/key}
    {:catch error}
      <Notice>{inWords(error)}</Notice>
    {/await}
  </section>
{/snippet}

{#if entry}
  <Preview {entry} {among} {itemsOf} beside={showsComments ? comments : undefined} close={router.closePreview} stepped={(file) => router.preview(file.path)} officeOf={(file) => office.opener(file)} textOf={fileText} thumbnailOf={files.thumbnailAddress} />
{/if}
