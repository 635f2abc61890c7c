<!-- Chooses the encoding in which a text file is read. -->
<script lang="ts">
  import { t } from '../words/words'
  import { ENCODINGS, encodings, type Encoding } from './decode'

  const { encoding, choose, disabled = false }: { encoding: Encoding; choose: (encoding: Encoding) => void; disabled?: boolean } = $props()
</script>

<select aria-label={t('encoding')} title={t('encoding')} value={encoding} {disabled} onchange={(event) => choose(event.currentTarget.value as Encoding)}>
  {#each encodings as value (value)}<option {value}>{t(ENCODINGS[value][1])} ({ENCODINGS[value][0]})</option>{/each}
</select>

<style>
  select {
    max-width: 42vw;
    min-height: var(--target-small);
    padding: 0 var(--gap-2);
    font-size: var(--text-small);
    background: var(--surface);
    border: 1px solid var(--line);
    border-radius: var(--radius);
  }
</style>
