<!-- A chart of the stored bytes of each day. Its caption says the same in words. -->
<script lang="ts">
  import { bytes, change, t, utcDay } from '../words/words'

  /** `sizes` has one number for each of the `days`, oldest first. */
  const { days, sizes }: { days: string[]; sizes: number[] } = $props()
  const SIDE = 100
  let pointed = $state<number | null>(null)

  const last = $derived(sizes.length - 1)
  const [first, now] = $derived([sizes[0] ?? 0, sizes[last] ?? 0])
  const most = $derived(Math.max(...sizes))
  const dayAt = (index: number) => utcDay(days[index] ?? '')
  const x = (index: number) => (index / last) * SIDE
  const line = $derived(sizes.map((size, index) => `${x(index)},${SIDE - (size / (most || 1)) * SIDE}`).join(' '))
  const caption = $derived(
    last < 1 ? t('usage_new', { size: bytes(now) }) : t(now === first ? 'usage_same' : 'usage_since', { size: bytes(now), change: change(now - first), date: dayAt(0) }),
  )

  function point(event: PointerEvent & { currentTarget: Element }) {
    const { left, width } = event.currentTarget.getBoundingClientRect()
    pointed = Math.min(last, Math.max(0, Math.round(((event.clientX - left) / width) * last)))
  }
</script>

<figure>
  <figcaption>{caption}</figcaption>
  {#if last > 0}
    <p aria-hidden="true">
      <span>{bytes(most)}</span>
      {#if pointed !== null}<b>{dayAt(pointed)}: {bytes(sizes[pointed] ?? 0)}</b>{/if}
    </p>
    <svg
      viewBox="0 0 {SIDE} {SIDE}"
      preserveAspectRatio="none"
      role="img"
      aria-label={t('usage_chart', { count: sizes.length, first: bytes(first), most: bytes(most), now: bytes(now) })}
      onpointerdown={point}
      onpointermove={point}
      onpointerleave={(event) => event.pointerType === 'mouse' && (pointed = null)}
    >
      <polygon points="0,{SIDE} {line} {SIDE},{SIDE}" />
      <polyline points={line} />
      {#if pointed !== null}<line x1={x(pointed)} x2={x(pointed)} y1="0" y2={SIDE} />{/if}
    </svg>
    <p aria-hidden="true"><span>{dayAt(0)}</span><span>{t('usage_now')}</span></p>
  {/if}
</figure>

<style>
  figure {
    display: grid;
    gap: var(--gap-1);
  }
  svg {
    width: 100%;
    height: 5rem;
    overflow: visible;
    border-top: 1px dashed var(--line);
    border-bottom: 1px solid var(--line-strong);
  }
  polygon {
    fill: var(--clay-tint);
  }
  polyline,
  line {
    fill: none;
    stroke: var(--clay);
    stroke-width: 2;
    stroke-linejoin: round;
    vector-effect: non-scaling-stroke;
  }
  line {
    stroke: var(--ink-soft);
    stroke-width: 1;
  }
  p {
    display: flex;
    justify-content: space-between;
    font-size: var(--text-small);
    color: var(--ink-soft);
  }
</style>
