<!-- A choice of things to add to a list, with its button. Shows nothing if there is nothing to add. -->
<script lang="ts">
  import Button from '../ui/Button.svelte'
  import Choice from '../ui/Choice.svelte'
  import ShortForm from '../ui/ShortForm.svelte'
  import { t } from '../words/words'

  type Props = { label: string; action: string; options: (readonly [value: string, text: string])[]; add: (value: string) => Promise<unknown> }
  const { label, action, options, add }: Props = $props()
  let value = $state('')

  async function submit() {
    await add(value)
    value = ''
  }
</script>

{#if options.length > 0}
  <ShortForm {submit}>
    <div class="field"><Choice {label} required options={[['', t('choose')], ...options]} bind:value /></div>
    <Button type="submit">{action}</Button>
  </ShortForm>
{/if}

<style>
  .field {
    min-width: 0;
  }
  .field :global(select) {
    width: 100%;
  }
</style>
