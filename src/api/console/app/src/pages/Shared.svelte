<!-- All share links of the user's drive, and of the spaces that the user manages. -->
<script lang="ts">
  import * as links from '../api/links'
  import { pathOf } from '../api/members'
  import type { ShareLink } from '../api/types'
  import { attempt } from '../folder/actions'
  import { shared } from '../folder/shared.svelte'
  import LinkRow from '../panels/LinkRow.svelte'
  import Card from '../ui/Card.svelte'
  import Page from '../ui/Page.svelte'
  import { t } from '../words/words'

  let list = $state.raw<ShareLink[] | null>(null)
  const load = () =>
    attempt(async () => {
      await shared.load()
      const homes = ['', ...shared.spaces.map(pathOf).filter((home) => shared.isManaged(home))]
      list = (await Promise.all(homes.map(links.list))).flat()
    })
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
