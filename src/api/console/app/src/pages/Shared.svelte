<!-- All share links of the user. -->
<script lang="ts">
  import * as links from '../api/links'
  import type { ShareLink } from '../api/types'
  import { attempt } from '../folder/actions'
  import LinkRow from '../panels/LinkRow.svelte'
  import Card from '../ui/Card.svelte'
  import Page from '../ui/Page.svelte'
  import { t } from '../words/words'

  let list = $state.raw<ShareLink[] | null>(null)
  const load = () => attempt(async () => (list = await links.list()))
  void load()
</script>

<Page title={t('nav_shared')}>
  <Card>
    {#if list && list.length > 0}
      <ul>
        {#each list as link (link.id)}<LinkRow {link} path changed={load} />{/each}
      </ul>
    {:else}
      <p>{list ? t('share_none') : t('loading')}</p>
    {/if}
  </Card>
</Page>

<style>
  ul > :global(li:first-child) {
    border-top: 0;
  }
</style>
