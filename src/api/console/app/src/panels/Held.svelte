<!-- Devices that deleted most of the drive. The user allows their deletions or undoes them. -->
<script lang="ts">
  import * as files from '../api/files'
  import type { HeldDevice } from '../api/types'
  import { toasts } from '../app/toasts.svelte'
  import { attempt } from '../folder/actions'
  import Button from '../ui/Button.svelte'
  import { t } from '../words/words'

  /** `home` is the prefix of a team space. */
  const { home = '', devices, answered }: { home?: string; devices: HeldDevice[]; answered: () => void } = $props()
  let busy = $state(false)

  async function answer(what: () => Promise<string>) {
    busy = true
    const text = await attempt(what)
    if (text) toasts.say(text)
    answered()
    busy = false
  }

  const allow = (device: string) =>
    answer(async () => {
      await files.allowDeletes(home, device)
      return t('held_allowed', { device })
    })

  const undo = (device: string) => answer(async () => t('held_undone', { count: await files.undoDeletes(home, device) }))
</script>

<div role="alert">
  {#each devices as { device, entries, of_entries } (device)}
    <section class="held" aria-label={device}>
      <p><strong>{t('held_title', { device, entries, of: of_entries })}</strong> {t('held_text')}</p>
      <div class="buttons">
        <Button weight="main" disabled={busy} onclick={() => undo(device)}>{t('held_undo')}</Button>
        <Button disabled={busy} onclick={() => allow(device)}>{t('held_allow')}</Button>
      </div>
    </section>
  {/each}
</div>

<style>
  .held {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    justify-content: space-between;
    gap: var(--gap-3);
    margin-bottom: var(--gap-3);
    padding: var(--gap-3) var(--gap-4);
    color: var(--ink);
    background: var(--danger-tint);
    border-radius: var(--radius);
  }
  .buttons {
    display: flex;
    flex-wrap: wrap;
    gap: var(--gap-2);
  }
</style>
