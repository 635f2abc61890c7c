<!-- The root component: the sign-in, or the page of the current route. Most pages are loaded when they are opened. -->
<script lang="ts">
  import { untrack } from 'svelte'
  import { router } from './app/route.svelte'
  import { session } from './app/session.svelte'
  import Shell from './app/Shell.svelte'
  import Drive from './pages/Drive.svelte'
  import Share from './pages/Share.svelte'
  import SignIn from './pages/SignIn.svelte'
  import Dialogs from './panels/Dialogs.svelte'
  import Button from './ui/Button.svelte'
  import Page from './ui/Page.svelte'
  import Toasts from './ui/Toasts.svelte'
  import Tray from './upload/Tray.svelte'
  import { inWords } from './words/errors'
  import { managing, t } from './words/words'

  const route = $derived(router.route)
  // Visitors with a share link or a mailed one have no session.
  if (router.route.page !== 'share' && router.route.page !== 'mail') void session.ask()
</script>

{#snippet failed(error: unknown)}<p role="alert">{inWords(error)}</p>{/snippet}

{#if route.page === 'share'}
  <Share token={route.token} />
{:else if route.page === 'mail'}
  {#await managing(import('./pages/MailLink.svelte')) then { default: MailLink }}<MailLink />{:catch error}{@render failed(error)}{/await}
{:else if session.state.is === 'out'}
  <SignIn />
{:else if session.state.is === 'in'}
  {const { user, admin, bucketsOnly } = $derived(session.state)}
  <Shell {user} {admin} {bucketsOnly}>
    {#if route.page === 'drive'}
      <Drive path={route.path} />
    {:else if route.page === 'buckets' && bucketsOnly}
      {#await managing(import('./pages/PermittedBuckets.svelte')) then { default: Permitted }}<Permitted {user} />{:catch error}{@render failed(error)}{/await}
    {:else if route.page === 'buckets'}
      {#await managing(import('./pages/Buckets.svelte')) then { default: Buckets }}<Buckets {user} />{:catch error}{@render failed(error)}{/await}
    {:else if route.page === 'bucket'}
      {#key route.name}
        {#if route.settings}
          {#await managing(import('./pages/BucketSettings.svelte')) then { default: Settings }}<Settings name={route.name} isAdmin={admin} />{:catch error}{@render failed(error)}{/await}
        {:else}
          {#await managing(import('./pages/Bucket.svelte')) then { default: Bucket }}<Bucket {user} {bucketsOnly} name={route.name} folder={route.folder} query={route.query} />{:catch error}{@render failed(error)}{/await}
        {/if}
      {/key}
    {:else if route.page === 'search'}
      {#await managing(import('./pages/Search.svelte')) then { default: Search }}<Search sought={route.sought} />{:catch error}{@render failed(error)}{/await}
    {:else if route.page === 'recent'}
      {#await import('./pages/Recent.svelte') then { default: Recent }}<Recent />{:catch error}{@render failed(error)}{/await}
    {:else if route.page === 'starred'}
      {#await import('./pages/Starred.svelte') then { default: Starred }}<Starred />{:catch error}{@render failed(error)}{/await}
    {:else if route.page === 'photos'}
      {#await import('./pages/Photos.svelte') then { default: Photos }}<Photos />{:catch error}{@render failed(error)}{/await}
    {:else if route.page === 'trash'}
      {#key route.home}
        {#await import('./pages/Trash.svelte') then { default: Trash }}<Trash home={route.home} />{:catch error}{@render failed(error)}{/await}
      {/key}
    {:else if route.page === 'with-me'}
      {#await import('./pages/WithMe.svelte') then { default: WithMe }}<WithMe />{:catch error}{@render failed(error)}{/await}
    {:else if route.page === 'shared'}
      {#await import('./pages/Shared.svelte') then { default: Shared }}<Shared />{:catch error}{@render failed(error)}{/await}
    {:else if route.page === 'mentions'}
      {#await managing(import('./pages/Mentions.svelte')) then { default: Mentions }}<Mentions />{:catch error}{@render failed(error)}{/await}
    {:else if route.page === 'account'}
      {#await managing(import('./pages/Account.svelte')) then { default: Account }}<Account {user} tab={route.tab} />{:catch error}{@render failed(error)}{/await}
    {:else if (route.page === 'server' || route.page === 'overview') && !admin}
      <Page title={t('nav_server')}><p role="alert">{t('server_denied')}</p></Page>
    {:else if route.page === 'overview'}
      {#await managing(import('./pages/Overview.svelte')) then { default: Overview }}<Overview {user} />{:catch error}{@render failed(error)}{/await}
    {:else if route.page === 'server'}
      {#await managing(import('./pages/Server.svelte')) then { default: Server }}<Server tab={route.tab} />{:catch error}{@render failed(error)}{/await}
    {:else if route.page === 'access'}
      {#key route.of}
        {#if route.of}
          {const { kind, name } = $derived(untrack(() => route.of!))}
          {#await managing(import('./pages/Identity.svelte')) then { default: Identity }}<Identity {kind} {name} />{:catch error}{@render failed(error)}{/await}
        {:else}
          {#await managing(import('./pages/Access.svelte')) then { default: Access }}<Access />{:catch error}{@render failed(error)}{/await}
        {/if}
      {/key}
    {:else if route.page === 'connect'}
      {#key route.bucket}
        {#await managing(import('./pages/Connect.svelte')) then { default: Connect }}<Connect {user} chosen={route.bucket} />{:catch error}{@render failed(error)}{/await}
      {/key}
    {/if}
  </Shell>
  <Dialogs />
  <Tray />
  <Toasts />
{:else if session.state.is === 'unknown'}
  <main>
    <p role="alert">{inWords(session.state.error)}</p>
    <Button onclick={() => session.ask()}>{t('try_again')}</Button>
  </main>
{/if}
