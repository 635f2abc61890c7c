<!-- The entries to which the user has given a star. -->
<script lang="ts">
  import { Found } from '../folder/found.svelte'
  import Results from '../folder/Results.svelte'
  import { stars } from '../folder/stars.svelte'
  import { t } from '../words/words'

  const found = new Found(async () => ({ entries: await stars.load() }))
</script>

<Results title={t('nav_starred')} {found} keeps={({ id }) => stars.ids.has(id)} none={{ icon: 'star', text: t('starred_none') }} />
