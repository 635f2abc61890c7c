<!-- Asks for the destination of a move or a copy, in any drive to which the user may write. -->
<script lang="ts">
  import type { Entry } from '../api/types'
  import * as actions from '../folder/actions'
  import { isWithin, parentOf } from '../folder/path'
  import { shared } from '../folder/shared.svelte'
  import { t } from '../words/words'
  import FolderPicker from './FolderPicker.svelte'

  const { entries, copying, close }: { entries: Entry[]; copying: boolean; close: () => void } = $props()
</script>

<FolderPicker
  title={t(copying ? 'copy_title' : 'move_title', { count: entries.length, name: entries[0]?.name ?? '' })}
  action={t(copying ? 'copy_here' : 'move_here')}
  start={shared.mayTake(entries) ? parentOf(entries[0]?.path ?? '') : ''}
  offersDrives
  isBarred={(path) => !copying && entries.some((entry) => isWithin(path, entry.path))}
  isUseless={(path) => !copying && entries.every((entry) => parentOf(entry.path) === path)}
  warningOf={(path) => (copying ? '' : actions.warningOf(entries, path))}
  pick={(path) => void (copying ? actions.copy : actions.move)(entries, path)}
  {close}
/>
