<!-- Short messages at the bottom of the page. -->
<script lang="ts">
  import { toasts } from '../app/toasts.svelte'
  import { t } from '../words/words'
  import Button from './Button.svelte'
  import IconButton from './IconButton.svelte'

  /** A dialog covers the page, so a new message is raised above it. */
  function raised(box: HTMLElement) {
    const isCovered = toasts.list.length > 0 && document.querySelector('dialog[open]') !== null
    box.popover = null
    if (!isCovered) return
    box.popover = 'manual'
    box.showPopover()
  }
</script>

<div class="toasts" role="status" aria-live="polite" {@attach raised}>
  {#each toasts.list as toast (toast.id)}
    <div class={['toast', { bad: toast.bad }]}>
      <p>{toast.text}</p>
      {#if toast.action}
        {const { text, run } = $derived(toast.action)}
        <Button weight="quiet" onclick={() => (toasts.close(toast.id), run())}>{text}</Button>
      {/if}
      <IconButton icon="close" label={t('close')} onclick={() => toasts.close(toast.id)} />
    </div>
  {/each}
</div>

<style>
  .toasts {
    position: fixed;
    left: 50%;
    bottom: var(--gap-4);
    translate: -50% 0;
    z-index: 20;
    display: grid;
    gap: var(--gap-2);
    width: max-content;
    max-width: calc(100vw - 2rem);
  }
  @media (max-width: 48rem) {
    .toasts {
      bottom: 4.5rem;
    }
  }
  /* In a narrow window, they would cover the tray of uploads. */
  @media (max-width: 80rem) {
    :global(body:has([data-role='tray'])) .toasts {
      top: var(--gap-4);
      bottom: auto;
    }
  }
  /* On phones, the buttons of a dialog are at the bottom. */
  .toasts:popover-open {
    inset: var(--gap-4) auto auto 50%;
    margin: 0;
    padding: 0;
    overflow: visible;
    color: inherit;
    background: none;
    border: 0;
  }
  .toast {
    display: flex;
    align-items: center;
    gap: var(--gap-2);
    padding: 0 var(--gap-1) 0 var(--gap-4);
    background: var(--surface);
    border: 1px solid var(--line);
    border-inline-start: 4px solid var(--good);
    border-radius: var(--radius);
    box-shadow: var(--shadow-high);
  }
  .bad {
    border-inline-start-color: var(--danger);
  }
  p {
    flex: 1;
    overflow-wrap: anywhere;
  }
  /* Messages of the server begin with a small letter. */
  .bad p::first-letter {
    text-transform: uppercase;
  }
</style>
