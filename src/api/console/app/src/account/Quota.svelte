<!-- How much of the user's own drive is used. -->
<script lang="ts">
  import type { Account } from '../api/types'
  import Meter from '../ui/Meter.svelte'
  import { t, usedOf } from '../words/words'
  import { isNearlyFull, partsOf } from './storage'

  const { quota, hasParts = false }: { quota: Account['quota']; hasParts?: boolean } = $props()
</script>

<div class="quota">
  <p class="soft">{t('quota_own')}</p>
  {#if quota.limit}<Meter role="meter" label={t('quota_own')} part={quota.used} whole={quota.limit} bad={isNearlyFull(quota)} />{/if}
  <p>{usedOf(quota.used, quota.limit)}</p>
  {#if hasParts}<p class="soft">{partsOf(quota)}</p>{/if}
</div>

<style>
  .quota {
    font-size: var(--text-small);
  }
  .soft {
    color: var(--ink-soft);
  }
</style>
