<!-- For admins: demands a second factor of a user or of everybody, and resets the factors of a user. -->
<script lang="ts">
  import * as api from '../api/factors'
  import { asked } from '../app/asked.svelte'
  import Button from '../ui/Button.svelte'
  import Confirm, { type Question } from '../ui/Confirm.svelte'
  import Waiting from '../ui/Waiting.svelte'
  import { t } from '../words/words'

  /** Without a `name`, it is about everybody. */
  const { name }: { name?: string } = $props()
  const demand = asked(async () => {
    const [own, ofAll] = await Promise.all([api.demand(name), name === undefined ? undefined : api.demand()])
    // While everybody must have a factor, the demand of one user changes nothing.
    return { ...own, isOverruled: Boolean(ofAll?.required) }
  })
  let question = $state.raw<Question | null>(null)

  function ask(action: string, text: string, run: () => Promise<unknown>) {
    question = { title: t('factor_title'), text, action, run: () => run().then(demand.ask) }
  }
</script>

<Waiting answer={demand} />
{#if demand.value}
  {const { required, authenticator, passkeys, isOverruled } = $derived(demand.value)}
  {const action = $derived(required ? t('factor_waive') : t('factor_demand'))}
  {const has = $derived(authenticator || Boolean(passkeys))}
  <div>
    {#if name === undefined}
      <p>{required ? t('factor_all_must') : t('factor_all_may')}</p>
    {:else}
      <p>{has ? t('factor_user_has') : t('factor_user_has_none')} {isOverruled ? t('factor_all_must') : required ? t('factor_user_must') : ''}</p>
      {#if has}<Button danger onclick={() => ask(t('factor_reset'), t('factor_reset_text', { name }), () => api.reset(name))}>{t('factor_reset')}</Button>{/if}
    {/if}
    {#if !isOverruled}
      <Button onclick={() => ask(action, required ? t('factor_waive_text') : t('factor_demand_text'), () => api.setDemand(name, !required))}>{action}</Button>
    {/if}
  </div>
{/if}
{#if question}<Confirm {question} close={() => (question = null)} />{/if}

<style>
  div {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: var(--gap-2);
  }
  p {
    flex: 1 1 12rem;
  }
</style>
