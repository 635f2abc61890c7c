<!-- The rest of a sign-in whose password was right: the second factor, or setting one up. -->
<script lang="ts">
  import { begin, offerOf } from '../api/factors'
  import { session } from '../app/session.svelte'
  import Notice from '../ui/Notice.svelte'
  import { inWords } from '../words/errors'
  import { t } from '../words/words'
  import Enrol from './Enrol.svelte'
  import SecondStep from './SecondStep.svelte'

  const { user, password, refusal }: { user: string; password: string; refusal: unknown } = $props()
  const offer = $derived(offerOf(refusal))
</script>

<h2>{t('factor_title')}</h2>
{#if offer}
  <SecondStep first={offer} send={(second) => session.signIn(user, password, second)} />
{:else}
  <p>{t('factor_must')}</p>
  {#await begin(user, password) then ticket}
    <Enrol {ticket} done={() => session.ask()} />
  {:catch error}
    <Notice>{inWords(error)}</Notice>
  {/await}
{/if}

<style>
  h2 {
    font-size: var(--text-large);
  }
</style>
