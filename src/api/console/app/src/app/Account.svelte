<!-- The quota, the theme, the user's name, and the button to sign out. -->
<script lang="ts">
  import type { Account } from '../api/types'
  import { attempt } from '../folder/actions'
  import { asSet, bytes, t } from '../words/words'
  import { session } from './session.svelte'
  import { theme, themes, type ThemeName } from './theme.svelte'

  const { user, info }: { user: string; info: Account | null } = $props()
  const quota = $derived(info?.quota)
</script>

<div class="account">
  {#if quota}
    <div>
      {#if quota.limit}
        <meter min="0" max={quota.limit} high={quota.limit * 0.9} value={quota.used} aria-label={t('quota_of', { used: bytes(quota.used), limit: asSet(quota.limit) })}></meter>
        <p>{t('quota_of', { used: bytes(quota.used), limit: asSet(quota.limit) })}</p>
      {:else}<p>{t('quota_used', { used: bytes(quota.used) })}</p>{/if}
      <p class="parts">{t('quota_parts', { live: bytes(quota.live), versions: bytes(quota.versions), trash: bytes(quota.trash) })}</p>
    </div>
  {/if}
  <select aria-label={t('theme')} value={theme.chosen} onchange={(event) => theme.choose(event.currentTarget.value as ThemeName)}>
    {#each themes as name (name)}<option value={name}>{t('theme')}: {t(`theme_${name}`)}</option>{/each}
  </select>
  <p class="user">
    <span>{info?.display_name || user}</span>
    <button type="button" onclick={() => attempt(() => session.signOut())}>{t('signout')}</button>
  </p>
</div>

<style>
  .account {
    display: grid;
    gap: var(--gap-3);
    font-size: var(--text-small);
  }
  meter {
    width: 100%;
    height: 0.75rem;
  }
  .parts {
    color: var(--ink-soft);
  }
  select {
    min-height: var(--target);
    background: var(--surface);
    border: 1px solid var(--line);
    border-radius: var(--radius);
  }
  .user {
    display: flex;
    align-items: center;
    justify-content: space-between;
    gap: var(--gap-2);
  }
  .user span {
    overflow: hidden;
    text-overflow: ellipsis;
  }
  button {
    flex: none;
    min-height: var(--target);
    padding: 0;
    color: var(--clay);
    background: none;
    border: 0;
    text-decoration: underline;
  }
</style>
