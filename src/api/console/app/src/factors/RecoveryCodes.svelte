<!-- New recovery codes, which the server shows only once. -->
<script lang="ts">
  import Button from '../ui/Button.svelte'
  import Command from '../ui/Command.svelte'
  import { t } from '../words/words'

  const { codes, done }: { codes: string[]; done: () => void } = $props()
  const text = $derived(codes.join('\n'))
</script>

<p role="status">{t('factor_codes_shown')}</p>
<Command {text} />
<Button weight="main" onclick={done}>{t('factor_codes_kept')}</Button>
