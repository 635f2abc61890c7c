<!-- How much of the user's own drive is used. -->
<script lang="ts">
  import type { Account } from '../api/types'
  import Meter from '../ui/Meter.svelte'
  import { bytes, t, usedOf } from '../words/words'

  const { quota, hasParts = false }: { quota: Account['quota']; hasParts?: boolean } = $props()
  const NEARLY_FULL = 0.9
</script>

<div class="quota">
  <p class="soft">{t('quota_own')}</p>
  {#if quota.limit}<Meter role="meter" label={t('quota_own')} part={quota.used} whole={quota.limit} bad={quota.used > quota.limit * NEARLY_FULL} />{/if}
  <p>{usedOf(quota.used, quota.limit)}</p>
  {#if hasParts}<p class="soft">{t('quota_parts', { live: bytes(quota.live), versions: bytes(quota.versions), trash: bytes(quota.trash) })}</p>{/if}
</div>

<style>
  .quota {
    font-size: var(--text-small);
  }
  .soft {
    color: var(--ink-soft);
  }
</style>
