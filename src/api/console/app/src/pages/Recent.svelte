<!-- The files that were changed last: in the user's drive, in spaces, and in what others share. -->
<script lang="ts">
  import * as files from '../api/files'
  import { entryOf } from '../api/place'
  import { Found } from '../folder/found.svelte'
  import Results from '../folder/Results.svelte'
  import { t } from '../words/words'

  const FILES = 100

  const found = new Found(async (signal) => {
    const { items } = await files.recent(FILES, signal)
    // An old photo that was just uploaded is recent, whatever its own date is.
    return { entries: items.map((item) => ({ ...entryOf(item), client_modified: item.time })) }
  })
</script>

<Results title={t('nav_recent')} {found} order={{ by: 'modified', down: true }} none={{ icon: 'clock', text: t('recent_none') }} />
