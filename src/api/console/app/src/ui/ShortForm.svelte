<!-- A form with one or two fields, and its button beside them if there is space. -->
<script lang="ts">
  import type { Snippet } from 'svelte'
  const { submit, children }: { submit: () => unknown; children: Snippet } = $props()

  function onsubmit(event: SubmitEvent) {
    event.preventDefault()
    submit()
  }
</script>

<form {onsubmit}>{@render children()}</form>

<style>
  form {
    display: flex;
    flex-wrap: wrap;
    align-items: end;
    gap: var(--gap-3);
  }
  form :global(.field) {
    flex: 1 1 12rem;
  }
</style>
