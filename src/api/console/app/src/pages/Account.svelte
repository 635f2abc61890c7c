<!-- The settings of the user's own account, in tabs. -->
<script lang="ts">
  import Devices from '../account/Devices.svelte'
  import OwnMail from '../account/OwnMail.svelte'
  import OwnPassword from '../account/OwnPassword.svelte'
  import SshKeys from '../account/SshKeys.svelte'
  import { accountTabs } from '../account/tabs'
  import type { AccountTab } from '../app/route.svelte'
  import OwnFactors from '../factors/OwnFactors.svelte'
  import Page from '../ui/Page.svelte'
  import Tabs from '../ui/Tabs.svelte'
  import { t } from '../words/words'

  const { user, tab }: { user: string; tab: AccountTab } = $props()
</script>

<Page title={t('account')}>
  <Tabs label={t('account_settings')} tabs={accountTabs.map((one) => ({ text: t(one.word), address: one.address, isOpen: one.tab === tab }))} />
  {#if tab === 'password'}
    <OwnPassword />
  {:else if tab === 'factors'}
    <OwnFactors {user} />
  {:else if tab === 'mail'}
    <OwnMail />
  {:else}
    <Devices />
    <SshKeys {user} />
  {/if}
</Page>
