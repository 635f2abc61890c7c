<!-- A field for a size, with its unit. If it is empty, there is no size. A size that is not touched stays exact. -->
<script lang="ts">
  import { untrack } from 'svelte'
  import { inUnit, sizeUnits, t } from '../words/words'
  import Choice from './Choice.svelte'
  import Field from './Field.svelte'

  /** `unit` is offered while the field is empty. */
  let { label, bytes = $bindable(), unit: usual = 'GB' }: { label: string; bytes: number | null; unit?: string } = $props()
  // Not updated afterwards, because this would change what the user is typing, for example `1.`.
  const first = untrack(() => (bytes ? inUnit(bytes) : { count: bytes, unit: usual }))
  const units = Object.keys(sizeUnits).filter((name) => /^[MGT]/.test(name) || name === first.unit)
  let count = first.count
  let unit = $state(first.unit)

  function update() {
    bytes = count === null ? null : Math.round(count * (sizeUnits[unit] ?? 1))
  }

  function oninput({ currentTarget: { valueAsNumber } }: Event & { currentTarget: HTMLInputElement }) {
    count = Number.isNaN(valueAsNumber) ? null : valueAsNumber
    update()
  }
</script>

<div>
  <Field {label} type="number" min="0" step="any" value={String(first.count ?? '')} {oninput} />
  <Choice label={t('size_unit')} options={units.map((name) => [name, name] as const)} bind:value={() => unit, (chosen) => ((unit = chosen), update())} />
</div>

<style>
  div {
    display: grid;
    flex: 1 1 16rem;
    grid-template-columns: minmax(0, 1fr) auto;
    align-items: end;
    gap: var(--gap-2);
  }
</style>
