<!-- What the visitor of a link for uploads sees: who receives the files, and where to put them. `DropZone` takes the drop. -->
<script lang="ts">
  import Button from '../ui/Button.svelte'
  import Icon from '../ui/Icon.svelte'
  import { t } from '../words/words'
  import { tray } from './tray.svelte'

  const { owner, folder, pick }: { owner: string; folder: string; pick: () => void } = $props()
  const count = $derived(tray.uploads.filter(({ state }) => state === 'done').length)
</script>

<section>
  <h1>{t('public_drop_title', { owner })}</h1>
  <p class="soft">{t('public_drop', { folder })}</p>
  <div>
    <Icon name="upload" size={48} />
    <p class="mouse">{t('public_drop_here')}</p>
    <Button weight="main" onclick={pick}>{t('public_drop_choose')}</Button>
  </div>
  <p class="done" role="status">{count > 0 ? t('public_drop_done', { count, owner }) : ''}</p>
</section>

<style>
  section {
    display: grid;
    gap: var(--gap-3);
    width: min(100%, 38rem);
    margin: var(--gap-5) auto;
    text-align: center;
    overflow-wrap: anywhere;
  }
  h1 {
    font-size: 1.75rem;
  }
  .soft {
    color: var(--ink-soft);
  }
  div {
    display: grid;
    place-content: center;
    justify-items: center;
    gap: var(--gap-4);
    min-height: min(19rem, 36dvh);
    margin-top: var(--gap-3);
    color: var(--clay);
    background: var(--surface);
    border: 2px dashed var(--line-strong);
    border-radius: var(--radius-large);
  }
  .mouse {
    font-size: var(--text-large);
    color: var(--ink);
  }
  .done {
    font-weight: 600;
    color: var(--good);
  }
  @media (hover: none) {
    .mouse {
      display: none;
    }
  }
</style>
