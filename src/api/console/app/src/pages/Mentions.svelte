<!-- The comments that mention the user, the newest first. Each leads to its file, with the comments beside it. -->
<script lang="ts">
  import * as comments from '../api/comments'
  import { entryOf } from '../api/place'
  import { mentions } from '../app/mentions.svelte'
  import { iconOf } from '../folder/kind'
  import { shared } from '../folder/shared.svelte'
  import Button from '../ui/Button.svelte'
  import Card from '../ui/Card.svelte'
  import Notice from '../ui/Notice.svelte'
  import Page from '../ui/Page.svelte'
  import Row from '../ui/Row.svelte'
  import { inWords } from '../words/errors'
  import { dateTime, harmless, t } from '../words/words'

  const PAGE_MENTIONS = 50
  /** Pages may be empty, because they leave out what the user can no longer read. */
  const REQUESTS_MAX = 10
  let list = $state.raw<comments.Mention[]>([])
  let fresh = $state.raw<comments.Mention[]>([])
  let cursor = $state<string | null>()
  let loading = $state(false)
  let error = $state.raw<unknown>(null)

  async function load() {
    loading = true
    error = null
    try {
      for (let requests = 0; requests < REQUESTS_MAX; requests++) {
        const page = await comments.mentions(PAGE_MENTIONS, cursor)
        list = [...list, ...page.mentions]
        fresh = [...fresh, ...mentions.markSeen(page.mentions)]
        cursor = page.cursor ?? null
        if (!cursor || page.mentions.length > 0) break
      }
    } catch (failure) {
      error = failure
    }
    loading = false
  }
  void load()
</script>

<Page title={t('nav_mentions')}>
  <Card>
    {#if list.length > 0}
      <ul>
        {#each list as mention (mention)}
          {const entry = $derived(entryOf(mention))}
          <Row
            name={entry.name}
            icon={iconOf(entry)}
            address="/mentions?comments&preview={encodeURIComponent(entry.id)}"
            marks={fresh.includes(mention) ? [t('with_me_new')] : []}
            note={[mention.author ?? t('author_deleted'), dateTime(mention.time), shared.place(entry.path)].join(' · ')}
          >
            {#snippet about()}<p dir="auto">{harmless(mention.text)}</p>{/snippet}
          </Row>
        {/each}
      </ul>
    {:else if cursor === null}
      <p>{t('mentions_none')}</p>
    {/if}
    {#if error}<Notice>{inWords(error)}</Notice>{/if}
    {#if cursor !== null}<div><Button disabled={loading} onclick={load}>{t(loading ? 'loading' : error ? 'try_again' : 'version_more')}</Button></div>{/if}
  </Card>
</Page>

<style>
  p[dir] {
    display: -webkit-box;
    overflow: hidden;
    -webkit-box-orient: vertical;
    -webkit-line-clamp: 3;
    line-clamp: 3;
  }
</style>
