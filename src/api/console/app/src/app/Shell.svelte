<!-- The frame around every page: navigation, search, and the account. -->
<script lang="ts">
  import { untrack, type Snippet } from 'svelte'
  import AccountMenu from '../account/AccountMenu.svelte'
  import Quota from '../account/Quota.svelte'
  import * as account from '../api/account'
  import { homeOf } from '../api/place'
  import { pathOf, type SharedFolder } from '../api/members'
  import type { Account as AccountInfo, Entry } from '../api/types'
  import { moverTo, remove } from '../folder/actions'
  import { office } from '../folder/office.svelte'
  import { dragged } from '../folder/selection.svelte'
  import { shared } from '../folder/shared.svelte'
  import { stars } from '../folder/stars.svelte'
  import { repeat } from './asked.svelte'
  import { toasts } from './toasts.svelte'
  import { dialogs } from './dialogs.svelte'
  import Dialog from '../ui/Dialog.svelte'
  import Icon from '../ui/Icon.svelte'
  import type { IconName } from '../ui/icons'
  import IconButton from '../ui/IconButton.svelte'
  import Jar from '../ui/Jar.svelte'
  import Notice from '../ui/Notice.svelte'
  import { harmless, managing, t, type Word } from '../words/words'
  import { afterChanges } from './live'
  import { mentions } from './mentions.svelte'
  import { isPlain, isServed, secureAddress } from './plain'
  import { bucketSearchAddress, driveAddress, router, searchAddress } from './route.svelte'
  import Held from '../panels/Held.svelte'
  import { ownDrive } from '../upload/door'
  import { tray } from '../upload/tray.svelte'

  const LOOK_MS = 20_000
  const SHARES_MS = 30_000
  const { user, admin, bucketsOnly, children }: { user: string; admin: boolean; bucketsOnly: boolean; children: Snippet } = $props()
  /** A MinIO user has no account, and the server refuses the session everywhere but in buckets. */
  const hasAccount = untrack(() => !bucketsOnly)
  const hasDrive = hasAccount && !isPlain
  if (hasAccount) tray.leadTo(ownDrive(untrack(() => user)))

  /** Those with `isFirst` also fit in the bar of a phone. `taker` returns what a drop of entries on one would do. */
  type Room = { page: string; address: string; icon: IconName; isFirst?: true; taker?: (entries: Entry[]) => (() => unknown) | undefined } & ({ word: Word } | { title: string })
  const allRooms: Room[] = [
    ...(untrack(() => admin) ? [{ page: 'overview', address: '/overview', word: 'nav_overview', icon: 'pulse' } as const] : []),
    { page: 'drive', address: '/drive', word: 'nav_files', icon: 'folder', isFirst: true, taker: (entries) => moverTo(entries, '') },
    { page: 'recent', address: '/recent', word: 'nav_recent', icon: 'clock', isFirst: true },
    { page: 'starred', address: '/starred', word: 'nav_starred', icon: 'star' },
    { page: 'photos', address: '/photos', word: 'nav_photos', icon: 'image', isFirst: true },
    { page: 'with-me', address: '/with-me', word: 'nav_with_me', icon: 'people', isFirst: true },
    { page: 'mentions', address: '/mentions', word: 'nav_mentions', icon: 'mention' },
    { page: 'shared', address: '/shared', word: 'nav_shared', icon: 'link' },
    { page: 'trash', address: '/trash', word: 'nav_trash', icon: 'trash', taker: (entries) => (shared.mayTake(entries) ? () => remove(entries) : undefined) },
    { page: 'buckets', address: '/buckets', word: 'nav_buckets', icon: 'bucket', isFirst: true },
    { page: 'connect', address: '/connect', word: 'nav_connect', icon: 'plug' },
    { page: 'access', address: '/access', word: 'nav_access', icon: 'key' },
    ...(untrack(() => admin) ? [{ page: 'server', address: '/server', word: 'nav_server', icon: 'server' } as const] : []),
  ]
  const rooms = allRooms.filter((room) => (hasAccount ? isServed(room.page) : room.page === 'buckets'))
  let info = $state.raw<AccountInfo | null>(null)
  let accountOpen = $state(false)
  let moreOpen = $state(false)
  let query = $state(router.route.page === 'search' ? router.route.sought.query : router.route.page === 'bucket' ? router.route.query : '')
  let target = $state('')
  let box = $state<HTMLInputElement>()

  const home = $derived(router.route.page === 'drive' ? homeOf(router.route.path) : '')
  const page = $derived(shared.isInSpace(home) ? home : home ? 'with-me' : router.route.page === 'bucket' ? 'buckets' : router.route.page)

  const name = $derived(info?.display_name || user)
  const news: Record<string, number> = $derived({ 'with-me': shared.unseen.length, mentions: mentions.unseen })

  function roomOf(folder: SharedFolder): Room {
    const path = pathOf(folder)
    return { page: path, address: driveAddress(path), title: folder.title, icon: folder.space ? 'space' : 'people', taker: (entries) => moverTo(entries, path) }
  }

  const isOffered = $derived(hasAccount ? isServed(router.route.page) : router.route.page === 'buckets' || (router.route.page === 'bucket' && !router.route.settings))
  $effect(() => {
    if (!hasAccount && !isOffered) router.go('/buckets', { replace: true })
  })

  const searchText = $derived(router.route.page === 'bucket' ? t('search_bucket', { name: router.route.name }) : t('search'))

  function follow(event: MouseEvent) {
    moreOpen = false
    router.follow(event)
  }

  function look() {
    if (hasAccount) void account.account().then((answer) => (info = answer), () => {})
  }

  $effect(() => {
    if (tray.active === 0) look()
  })
  $effect(() => afterChanges(look))
  // Polls for devices whose deletions are held back. A delay is harmless, because the server refuses further ones.
  $effect(() => {
    const timer = setInterval(() => document.hidden || look(), LOOK_MS)
    return () => clearInterval(timer)
  })

  if (hasDrive) {
    $effect(() => repeat(SHARES_MS, () => shared.load().then(tellOfShares, () => {})))
    $effect(() => repeat(SHARES_MS, () => office.load()))
    $effect(() => repeat(SHARES_MS, () => mentions.look().catch(() => {})))
    shared.belongTo(untrack(() => user))
    mentions.belongTo(untrack(() => user))
    void stars.load().catch(() => {})
  }

  function tellOfShares() {
    const untold = shared.takeUntold()
    const [first] = untold
    if (!first || router.route.page === 'with-me') return
    const one = t(first.space ? 'with_me_told_space' : 'with_me_told_by', { owner: first.owner_title, name: first.title })
    const text = untold.length > 1 ? t('with_me_told', { count: untold.length }) : one
    toasts.say(text, { text: t('with_me_show'), run: () => router.go('/with-me') })
  }

  function onkeydown(event: KeyboardEvent) {
    const writing = event.target instanceof HTMLInputElement || event.target instanceof HTMLTextAreaElement
    if (writing || event.ctrlKey || event.metaKey || event.altKey || dialogs.open) return
    if (event.key === '/') box?.focus()
    else if (event.key === '?') dialogs.open = { is: 'keys' }
    else return
    event.preventDefault()
  }

  function submit(event: SubmitEvent) {
    event.preventDefault()
    const { route } = router
    if (route.page === 'bucket') return router.go(bucketSearchAddress(route.name, route.folder, query.trim()))
    const before = route.page === 'search' ? route.sought : { folder: route.page === 'drive' ? route.path : '' }
    router.go(searchAddress({ ...before, query: query.trim() }))
  }
</script>

<svelte:window {onkeydown} />

{#snippet link(room: Room)}
  {const take = $derived(dragged.entries.length > 0 ? room.taker?.(dragged.entries) : undefined)}
  {const count = $derived(news[room.page] ?? 0)}
  <a
    href={room.address}
    title={'title' in room ? harmless(room.title) : undefined}
    class={{ takes: take, target: take && target === room.page }}
    onclick={follow}
    ondragover={(event) => take && (event.preventDefault(), (target = room.page))}
    ondragleave={() => (target = '')}
    ondrop={(event) => take && (event.preventDefault(), (target = ''), take())}
    aria-current={room.page === page ? 'page' : undefined}
  >
    <Icon name={room.icon} /><span>{'word' in room ? t(room.word) : harmless(room.title)}</span>
    {#if count > 0}<b><span aria-hidden="true">{count}</span><span class="only-read-aloud">{t('with_me_news', { count })}</span></b>{/if}
  </a>
{/snippet}

{#snippet spaces()}
  {#each shared.spaces as space (space.root)}<li class="later space">{@render link(roomOf(space))}</li>{/each}
{/snippet}

<a class="skip" href="#content">{t('skip')}</a>
<div class="shell">
  <header>
    <a class="brand" href={hasDrive ? '/drive' : '/buckets'} aria-label={t('product')} onclick={router.follow}><Jar size={30} /><span>{t('product')}</span></a>
    <form role="search" onsubmit={submit} style:visibility={!hasDrive && router.route.page !== 'bucket' ? 'hidden' : undefined}>
      <Icon name="search" size={18} />
      <input type="search" aria-label={searchText} placeholder={searchText} bind:value={query} bind:this={box} />
    </form>
    <!-- Phones have no keyboard. -->
    <span class="wide"><IconButton icon="help" label={t('keys')} onclick={() => (dialogs.open = { is: 'keys' })} /></span>
    <button type="button" class="avatar" aria-label={t('account')} aria-haspopup="dialog" title={name} onclick={() => (accountOpen = true)}>
      <span aria-hidden="true">{[...name][0]?.toUpperCase()}</span>
    </button>
  </header>
  <nav aria-label={t('nav')}>
    <ul>
      {#each rooms as room (room.page)}<li class={{ later: !room.isFirst, apart: room.page === 'buckets' }}>{@render link(room)}</li>{#if room.page === 'drive'}{@render spaces()}{/if}{/each}
      <!-- They come last, so that the other targets stay where they are. -->
      {#each dragged.entries.length > 0 ? shared.targets.filter(({ space }) => !space) : [] as folder, at (folder.root)}
        <li class={['later', { apart: at === 0 }]}>{@render link(roomOf(folder))}</li>
      {/each}
      {#if hasAccount}
        <li class="narrow">
          <button type="button" aria-haspopup="dialog" aria-current={rooms.some((room) => room.page === page && !room.isFirst) || shared.isInSpace(home) ? 'page' : undefined} onclick={() => (moreOpen = true)}>
            <Icon name="more" /><span>{t('nav_more')}</span>
            {#if mentions.unseen > 0}<b aria-hidden="true">{mentions.unseen}</b>{/if}
          </button>
        </li>
      {/if}
    </ul>
    {#if info}<div class="foot"><Quota quota={info.quota} /></div>{/if}
  </nav>
  <main id="content" tabindex="-1">
    <Held devices={info?.held ?? []} answered={look} />
    {#if hasDrive}{#await managing(import('../panels/Jobs.svelte')).catch(() => undefined) then loaded}{#if loaded}<loaded.default {user} />{/if}{/await}{/if}
    {#if isPlain}<Notice tone="warn">{t('plain_http')} <a href={secureAddress()}>{t('plain_http_leave')}</a></Notice>{/if}
    {#if isOffered}{@render children()}{/if}
  </main>
</div>
{#if moreOpen}
  <Dialog title={t('nav_more')} close={() => (moreOpen = false)}>
    <ul class="more">
      {@render spaces()}
      {#each rooms.filter((room) => !room.isFirst) as room (room.page)}<li>{@render link(room)}</li>{/each}
    </ul>
  </Dialog>
{/if}
{#if accountOpen}<AccountMenu {name} {info} {hasAccount} close={() => (accountOpen = false)} />{/if}

<style>
  .skip {
    position: fixed;
    top: -4rem;
    inset-inline-start: var(--gap-2);
    z-index: 30;
    padding: var(--gap-3);
    background: var(--surface);
  }
  .skip:focus {
    top: var(--gap-2);
  }
  .shell {
    display: grid;
    grid-template: auto minmax(0, 1fr) / 14.5rem minmax(0, 1fr);
    height: 100dvh;
  }
  header {
    grid-column: 1 / -1;
    display: flex;
    align-items: center;
    gap: var(--gap-4);
    padding: var(--gap-2) var(--gap-5);
  }
  .brand {
    display: flex;
    align-items: center;
    gap: var(--gap-2);
    width: 12rem;
    font: 600 1.375rem var(--font-display);
    color: var(--ink);
    text-decoration: none;
  }
  form {
    position: relative;
    flex: 1;
    max-width: 36rem;
    color: var(--ink-soft);
  }
  form :global(svg) {
    position: absolute;
    top: 50%;
    translate: 0 -50%;
    inset-inline-start: var(--gap-3);
  }
  input {
    width: 100%;
    min-height: var(--target);
    padding-inline: 2.5rem var(--gap-3);
    color: var(--ink);
    background: var(--surface-sunken);
    border: 1px solid transparent;
    border-radius: 2rem;
  }
  input::placeholder {
    color: var(--ink-soft);
    opacity: 1;
  }
  .wide {
    margin-inline-start: auto;
  }
  .avatar {
    display: grid;
    flex: none;
    place-items: center;
    width: var(--target);
    height: var(--target);
    padding: 0;
    background: none;
    border: 0;
    border-radius: 50%;
  }
  .avatar span {
    width: 2.125rem;
    font-weight: 600;
    line-height: 2.125rem;
    color: var(--on-clay);
    background: var(--clay);
    border-radius: 50%;
  }
  .narrow {
    display: none;
  }
  nav {
    display: flex;
    flex-direction: column;
    justify-content: space-between;
    gap: var(--gap-4);
    padding: var(--gap-2) var(--gap-3) var(--gap-4);
    overflow-y: auto;
  }
  li a,
  li button {
    position: relative;
    display: flex;
    align-items: center;
    gap: var(--gap-3);
    min-height: var(--target);
    padding: 0 var(--gap-3);
    color: var(--ink);
    text-decoration: none;
    background: none;
    border: 0;
    border-radius: var(--radius);
  }
  li a > span {
    flex: 1;
    min-width: 0;
    overflow: hidden;
    text-overflow: ellipsis;
    white-space: nowrap;
  }
  li a:hover {
    background: var(--surface-hover);
  }
  li [aria-current] {
    font-weight: 600;
    color: var(--clay-strong);
    background: var(--clay-tint);
  }
  .takes {
    outline: 1px dashed var(--line-strong);
    outline-offset: -2px;
  }
  li .target {
    background: var(--clay-tint);
    outline: 2px solid var(--clay);
  }
  b {
    min-width: 1.125rem;
    padding: 0 var(--gap-1);
    font-size: 0.6875rem;
    line-height: 1.125rem;
    text-align: center;
    color: var(--on-clay);
    background: var(--clay);
    border-radius: 1rem;
  }
  @media (min-width: 48.01rem) {
    nav .space {
      padding-inline-start: var(--gap-4);
    }
    nav .apart {
      margin-top: var(--gap-2);
      padding-top: var(--gap-2);
      border-top: 1px solid var(--line);
    }
    li a {
      min-height: var(--target-small);
    }
  }
  .foot {
    padding: 0 var(--gap-3);
  }
  main {
    display: flex;
    flex-direction: column;
    min-width: 0;
    padding: 0 var(--gap-5) var(--gap-4) var(--gap-2);
    overflow-y: auto;
    outline: none;
  }
  @media (max-width: 48rem) {
    .shell {
      grid-template: auto minmax(0, 1fr) auto / minmax(0, 1fr);
    }
    header {
      padding: var(--gap-2) var(--gap-3);
      gap: var(--gap-2);
    }
    .brand {
      width: auto;
    }
    .brand span {
      display: none;
    }
    main {
      padding: 0 var(--gap-3) var(--gap-2);
    }
    nav {
      grid-row: 3;
      padding: var(--gap-1) var(--gap-2);
      border-top: 1px solid var(--line);
      background: var(--surface);
    }
    nav ul {
      display: flex;
      justify-content: space-around;
    }
    nav b {
      position: absolute;
      inset-block-start: 0;
      inset-inline-start: 55%;
    }
    nav .later {
      display: none;
    }
    nav li a,
    nav li button {
      flex-direction: column;
      gap: 0;
      min-width: var(--target);
      padding: var(--gap-1);
      font-size: 0.6875rem;
      white-space: nowrap;
    }
    .avatar {
      margin-inline-start: auto;
    }
    .wide,
    .foot {
      display: none;
    }
    .narrow {
      display: block;
    }
  }
</style>
