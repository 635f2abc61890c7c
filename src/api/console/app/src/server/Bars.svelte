<!-- A chart of stacked bars over time. Its caption has the totals, or the figures of the bar that is pointed at. -->
<script lang="ts">
  import type { Interval } from '../api/cluster'
  import { t, timeOfDay } from '../words/words'
  import type { Period } from './traffic'

  type Series = { name: string; field: keyof Interval; colour: 'clay' | 'blue' | 'warn' | 'danger' }
  const { period, series, format }: { period: Period; series: Series[]; format: (count: number) => string } = $props()
  const HEIGHT = 100
  /** So that one error beside thousands is still seen. */
  const HEIGHT_MIN = 1.5
  let pointed = $state<number | null>(null)

  const { bars, barMs, unknown } = $derived(period)
  const most = $derived(Math.max(...bars.map((bar) => series.reduce((sum, { field }) => sum + bar[field], 0))))
  const chosen = $derived(pointed === null ? undefined : bars[pointed])
  const minutes = $derived(barMs / 60_000)
  const timeAt = (index: number) => timeOfDay(bars[index]?.start_ms ?? 0)
  const total = (field: keyof Interval) => (chosen ? [chosen] : bars).reduce((sum, bar) => sum + bar[field], 0)

  function stack(bar: Interval) {
    let y = HEIGHT
    return series.filter(({ field }) => bar[field] > 0).map(({ field, colour }) => {
      const height = Math.max(HEIGHT_MIN, (bar[field] / most) * HEIGHT)
      return { colour, height, y: (y -= height) }
    })
  }

  function point(event: PointerEvent & { currentTarget: Element }) {
    const { left, width } = event.currentTarget.getBoundingClientRect()
    const at = Math.min(bars.length - 1, Math.floor(((event.clientX - left) / width) * bars.length))
    pointed = at < unknown ? null : at
  }
</script>

<figure>
  <figcaption>
    {#each series as { name, field, colour } (field)}
      <div><b>{format(total(field))}</b> <span><i class={colour}></i>{name}</span></div>
    {/each}
  </figcaption>
  <p aria-hidden="true">
    {#if chosen}<strong>{timeOfDay(chosen.start_ms)} – {timeOfDay(chosen.start_ms + barMs)}</strong>{:else}{t('traffic_most', { most: format(most), minutes })}{/if}
  </p>
  <svg
    viewBox="0 0 {bars.length} {HEIGHT}"
    preserveAspectRatio="none"
    role="img"
    aria-label={t('traffic_most', { most: format(most), minutes })}
    onpointerdown={point}
    onpointermove={point}
    onpointerleave={(event) => event.pointerType === 'mouse' && (pointed = null)}
  >
    <rect class="unknown" width={unknown} height={HEIGHT} />
    {#if pointed !== null}<rect class="pointed" x={pointed} width="1" height={HEIGHT} />{/if}
    {#each bars as bar, x (bar.start_ms)}
      {#each stack(bar) as { colour, y, height } (colour)}<rect class={colour} x={x + 0.1} width="0.8" {y} {height} />{/each}
    {/each}
  </svg>
  <p aria-hidden="true"><span>{timeAt(0)}</span><span>{timeAt(bars.length / 2)}</span><span>{t('usage_now')}</span></p>
</figure>

<style>
  figure {
    display: grid;
    gap: var(--gap-1);
  }
  figcaption {
    display: flex;
    flex-wrap: wrap;
    gap: 0 var(--gap-5);
  }
  b {
    display: block;
    font-size: var(--text-title);
    font-weight: 600;
    line-height: 1.2;
  }
  i {
    display: inline-block;
    width: 0.625rem;
    height: 0.625rem;
    margin-inline-end: var(--gap-1);
    background: currentColor;
    border-radius: 2px;
  }
  span,
  p {
    font-size: var(--text-small);
    color: var(--ink-soft);
  }
  p {
    display: flex;
    justify-content: space-between;
  }
  svg {
    width: 100%;
    height: 5rem;
    border-top: 1px dashed var(--line);
    border-bottom: 1px solid var(--line-strong);
  }
  rect {
    fill: currentColor;
  }
  .unknown {
    color: var(--surface-sunken);
  }
  .pointed {
    color: var(--line);
  }
  .clay {
    color: var(--clay);
  }
  .blue {
    color: light-dark(#6f9cc4, #5f8fba);
  }
  .warn {
    color: light-dark(#b98211, var(--warn));
  }
  .danger {
    color: light-dark(var(--danger), #f2645f);
  }
</style>
