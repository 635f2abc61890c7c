<!-- A field for the name of a storage class. It suggests those that have a tier, and Amazon's. -->
<script lang="ts">
  import Field from '../ui/Field.svelte'
  import { asTyped } from './settings'

  let { label, value = $bindable(), configured = [] }: { label: string; value: string; configured?: string[] } = $props()
  const AMAZON = ['STANDARD_IA', 'INTELLIGENT_TIERING', 'ONEZONE_IA', 'GLACIER_IR', 'GLACIER', 'DEEP_ARCHIVE']
  const id = $props.id()
</script>

<Field {label} {...asTyped} required maxlength={32} list={id} bind:value={() => value, (typed) => (value = typed.trim().toUpperCase())} />
<datalist {id}>
  {#each new Set([...configured, ...AMAZON]) as name (name)}<option value={name}></option>{/each}
</datalist>
