<!-- Instructions for other programs that access the same files, ready to be copied. -->
<script lang="ts">
  import { untrack } from 'svelte'
  import * as account from '../api/account'
  import * as api from '../api/buckets'
  import type { CreatedKey, KeyLimits } from '../api/types'
  import { router } from '../app/route.svelte'
  import { copyText } from '../app/toasts.svelte'
  import { attempt } from '../folder/actions'
  import AccessKeys from '../panels/AccessKeys.svelte'
  import Card from '../ui/Card.svelte'
  import Command from '../ui/Command.svelte'
  import IconButton from '../ui/IconButton.svelte'
  import Page from '../ui/Page.svelte'
  import { t } from '../words/words'
  import { snippets } from './snippets'

  /** `chosen`: the bucket that a program will use, if it is not the drive. */
  const { user, chosen }: { user: string; chosen: string } = $props()
  const limits = untrack(() => (chosen ? { buckets: [chosen] } : {}))
  let bucket = $state('')
  let s3 = $state('')
  let buckets = $state.raw<string[]>([])
  let key = $state.raw<CreatedKey & Partial<KeyLimits>>({ access_key: 'KEY', secret_key: 'SECRET', ...limits })
  const examples = $derived(snippets(user, bucket, s3, key).filter(({ ofBuckets }) => ofBuckets || !chosen))
  const forApps = $derived([
    [t('connect_dav_apps'), location.origin],
    [t('connect_dav_address'), `${location.origin}/remote.php/dav/files/${encodeURIComponent(user)}`],
    [t('signin_user'), user],
  ] as const)
  void attempt(async () => {
    ;({ bucket, s3 } = await account.account())
    buckets = (await api.buckets()).map(({ name }) => name)
  })
</script>

<Page title={t('nav_connect')}>
  <p>{t('connect_text')}</p>
  <p>{t('connect_trust')}</p>
  <Card title={t('access_title')}>
    <p>{t('access_text')}</p>
    <AccessKeys door={account.accessKeys} {buckets} {chosen} made={(made, asked) => (key = { ...asked, ...made })} />
    <p><a href="/access" onclick={router.follow}>{t('connect_iam')}</a></p>
  </Card>
  {#if !chosen}
    <Card title={t('connect_dav')}>
      <p>{t('connect_dav_text')}</p>
      <dl>
        {#each forApps as [name, value] (name)}
          <dt>{name}</dt>
          <dd><code>{value}</code><IconButton icon="copy" label={t('copy_what', { name })} onclick={() => copyText(value)} /></dd>
        {/each}
      </dl>
      <p><a href="/devices" onclick={router.follow}>{t('connect_dav_password')}</a></p>
    </Card>
  {/if}
  {#each examples as { title, note, text } (title)}
    <Card title={t(title)}>
      {#if note}<p>{t(note, { bucket })}</p>{/if}
      <Command {text} />
    </Card>
  {/each}
  <Card title={t('connect_api')}>
    <p>{t('connect_api_text')}<a href="/docs">{t('connect_api_link')}</a>.</p>
  </Card>
</Page>

<style>
  dt {
    font-size: var(--text-small);
    color: var(--ink-soft);
  }
  dd {
    display: flex;
    align-items: center;
    justify-content: space-between;
  }
  code {
    font-family: var(--font-mono);
    overflow-wrap: anywhere;
  }
</style>
