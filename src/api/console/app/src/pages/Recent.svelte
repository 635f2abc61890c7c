<!-- The files of the user's drive that were changed last. -->
<script lang="ts">
  import * as files from '../api/files'
  import type { Entry } from '../api/types'
  import { Found } from '../folder/found.svelte'
  import Results from '../folder/Results.svelte'
  import { t } from '../words/words'

  const FILES = 100
  const REQUESTS_MAX = 100

  const found = new Found(async (signal) => {
    const entries: Entry[] = []
    let cursor: string | null = null
    for (let requests = 0; requests < REQUESTS_MAX && entries.length < FILES; requests++) {
      const page = await files.activity('', { files_only: true, cursor }, signal)
      // An old photo that was just uploaded is recent, whatever its own date is.
      for (const { entry, time } of page.events) if (entry.type === 'file') entries.push({ ...entry, client_modified: time })
      cursor = page.cursor ?? null
      if (!cursor) break
    }
    return { entries }
  })
</script>

<Results title={t('nav_recent')} {found} order={{ by: 'modified', down: true }} none={{ icon: 'clock', text: t('recent_none') }} />
