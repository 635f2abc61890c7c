<!-- The menu of the user's account: its quota, its settings, the language, the theme, and signing out. -->
<script lang="ts">
  import type { Account } from '../api/types'
  import { isPlain } from '../app/plain'
  import { router } from '../app/route.svelte'
  import { session } from '../app/session.svelte'
  import { theme, themes } from '../app/theme.svelte'
  import { attempt } from '../folder/actions'
  import Button from '../ui/Button.svelte'
  import Choice from '../ui/Choice.svelte'
  import Dialog from '../ui/Dialog.svelte'
  import Icon from '../ui/Icon.svelte'
  import { chosenLanguage, languages, switchLanguage, t } from '../words/words'
  import Quota from './Quota.svelte'
  import { accountTabs } from './tabs'

  /** Users of MinIO have no account, and so no `info` and no settings. */
  const { name, info, hasAccount, close }: { name: string; info: Account | null; hasAccount: boolean; close: () => void } = $props()
</script>

<Dialog title={name} {close} corner>
  {#if info}<Quota quota={info.quota} hasParts />{/if}
  {#if hasAccount && !isPlain}
    <ul>
      {#each accountTabs as { address, word, icon } (address)}
        <li><a href={address} onclick={(event) => (router.follow(event), close())}><Icon name={icon} />{t(word)}</a></li>
      {/each}
    </ul>
  {/if}
  <div class="choices">
    <Choice label={t('language')} options={[['', t('theme_system')], ...languages]} bind:value={() => chosenLanguage, switchLanguage} />
    <Choice label={t('theme')} options={themes.map((one) => [one, t(`theme_${one}`)] as const)} bind:value={() => theme.chosen, (one) => theme.choose(one)} />
  </div>
  <Button onclick={() => attempt(() => session.signOut())}>{t('signout')}</Button>
</Dialog>

<style>
  ul {
    padding-block: var(--gap-2);
    border-block: 1px solid var(--line);
  }
  a {
    display: flex;
    align-items: center;
    gap: var(--gap-3);
    min-height: var(--target-small);
    margin-inline: calc(-1 * var(--gap-2));
    padding: 0 var(--gap-2);
    color: var(--ink);
    text-decoration: none;
    border-radius: var(--radius);
  }
  a:hover {
    background: var(--surface-hover);
  }
  .choices {
    display: grid;
    grid-template-columns: repeat(2, minmax(0, 1fr));
    gap: var(--gap-3);
  }
</style>
