<!-- Switches between lists and tiles. -->
<script lang="ts">
  import IconButton from '../ui/IconButton.svelte'
  import { t } from '../words/words'
  import { view } from './view.svelte'
</script>

<IconButton icon={view.tiles ? 'menu' : 'tiles'} label={t(view.tiles ? 'view_list' : 'view_tiles')} onclick={view.toggle} />
