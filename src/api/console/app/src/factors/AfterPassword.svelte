<!-- The rest of a sign-in whose password was right: the second factor, or setting one up. -->
<script lang="ts">
  import { begin, offerOf } from '../api/factors'
  import { session } from '../app/session.svelte'
  import Button from '../ui/Button.svelte'
  import Notice from '../ui/Notice.svelte'
  import { inWords } from '../words/errors'
  import { t } from '../words/words'
  import Enrol from './Enrol.svelte'
  import SecondStep from './SecondStep.svelte'

  const { user, password, refusal, cancel }: { user: string; password: string; refusal: unknown; cancel: () => void } = $props()
  let isAdded = $state(false)
  const offer = $derived(offerOf(refusal))
</script>

<h2>{t('factor_title')}</h2>
{#if offer}
  <SecondStep first={offer} send={(second) => session.signIn(user, password, second)} />
{:else}
  {#if !isAdded}<p>{t('factor_must')}</p>{/if}
  {#await begin(user, password) then ticket}
    <Enrol {ticket} added={() => (isAdded = true)} done={() => session.ask()} />
  {:catch error}
    <Notice>{inWords(error)}</Notice>
  {/await}
{/if}
{#if !isAdded}<Button weight="quiet" onclick={cancel}>{t('cancel')}</Button>{/if}

<style>
  h2 {
    font-size: var(--text-large);
  }
</style>
