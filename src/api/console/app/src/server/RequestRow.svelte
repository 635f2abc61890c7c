<!-- One request in a line, which opens to all that is known about it. Paths and names are shown as text only. -->
<script lang="ts">
  import type { Request } from '../api/cluster'
  import { bytes, clock, dateTime, harmless, t } from '../words/words'

  const { request }: { request: Request } = $props()
  const SLOW_MS = 1000
  let open = $state(false)

  const facts = $derived<[string, string | null][]>([
    [t('request_path'), `${request.method} ${request.path}`],
    [t('request_time'), dateTime(request.time_ms)],
    [t('request_error'), request.error_code],
    [t('signin_user'), request.user],
    [t('access_key'), request.access_key],
    [t('request_client'), request.client],
    [t('request_served'), `${t('machine', { id: String(request.host) })} · ${request.api}`],
    [t('request_bytes'), t('request_traffic', { received: bytes(request.bytes_received), sent: bytes(request.bytes_sent) })],
    [t('request_id'), request.request_id],
  ])
</script>

<li>
  <details bind:open>
    <summary>
      <span class="time">{clock(request.time_ms)}</span>
      <b class={{ bad: request.status >= 400 }}>{request.status}</b>
      <span class="operation">{request.operation || request.method}{#if request.error_code}<span class="bad">{' '}{request.error_code}</span>{/if}</span>
      <code>{harmless(request.path)}</code>
      <span class="user">{harmless(request.user ?? '')}</span>
      <span class={['ms', { slow: request.ms >= SLOW_MS }]}>{t('span_ms', { count: Math.round(request.ms) })}</span>
    </summary>
    {#if open}
      <dl>
        {#each facts as [name, value] (name)}
          {#if value}<dt>{name}</dt><dd>{harmless(value)}</dd>{/if}
        {/each}
      </dl>
    {/if}
  </details>
</li>

<style>
  li {
    font-size: var(--text-small);
    font-variant-numeric: tabular-nums;
  }
  li:not(:first-child) {
    border-top: 1px solid var(--line);
  }
  summary {
    display: grid;
    grid-template: 'time status operation path user ms' / 4rem 2rem minmax(0, 2fr) minmax(0, 3fr) 7rem 5rem;
    align-items: center;
    gap: 0 var(--gap-3);
    min-height: var(--target-small);
    padding: var(--gap-1) var(--gap-4);
    cursor: pointer;
  }
  summary:hover {
    text-decoration: underline;
  }
  summary > * {
    overflow: hidden;
    text-overflow: ellipsis;
    white-space: nowrap;
  }
  code {
    grid-area: path;
    font-family: var(--font-mono);
  }
  .user {
    grid-area: user;
  }
  .ms {
    grid-area: ms;
    text-align: end;
  }
  .time,
  .user,
  dt {
    color: var(--ink-soft);
  }
  .bad {
    color: var(--danger);
  }
  .slow {
    font-weight: 600;
    color: var(--warn);
  }
  dl {
    display: grid;
    grid-template-columns: auto minmax(0, 1fr);
    gap: 0 var(--gap-4);
    padding: var(--gap-1) var(--gap-4) var(--gap-3);
  }
  dd {
    overflow-wrap: anywhere;
  }
  @media (max-width: 64rem) {
    summary {
      grid-template: 'time status operation ms' 'path path path user' / 3.75rem 1.75rem minmax(0, 1fr) 4.5rem;
      column-gap: var(--gap-2);
    }
    .user {
      text-align: end;
    }
  }
</style>
