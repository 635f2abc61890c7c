// The traffic of the cluster as the bars of a chart, and what is missing from it.
import type { Interval, Traffic } from '../api/cluster'
import { dateTime, t } from '../words/words'
import { machinesNamed } from './health'

const BARS = 48
const DAY_MS = 86_400_000

export interface Period {
  /** Oldest first, without gaps. The last one is not over yet. */
  bars: Interval[]
  barMs: number
  /** How many of the first bars are from before any machine counted. */
  unknown: number
  /** Sentences about what is missing. */
  gaps: string[]
}

/** While little has been counted, the bars cover the last hours instead of the day. */
export function periodOf({ now_ms, interval_ms, hosts, intervals }: Traffic): Period {
  const sinceMs = Math.min(now_ms, ...hosts.map(({ since_ms }) => since_ms ?? now_ms))
  const barMs = now_ms - sinceMs < (BARS - 1) * interval_ms ? interval_ms : DAY_MS / BARS
  const firstMs = (Math.floor(now_ms / barMs) - BARS + 1) * barMs
  const barAt = (ms: number) => Math.min(BARS - 1, Math.floor((ms - firstMs) / barMs))
  const bars = Array.from({ length: BARS }, (_, at) => ({ start_ms: firstMs + at * barMs, requests: 0, client_errors: 0, server_errors: 0, bytes_received: 0, bytes_sent: 0 }))
  for (const interval of intervals) {
    const bar = bars[barAt(interval.start_ms)]
    if (bar) for (const field of ['requests', 'client_errors', 'server_errors', 'bytes_received', 'bytes_sent'] as const) bar[field] += interval[field]
  }
  const silent = hosts.filter(({ since_ms }) => since_ms === null).map(({ host }) => host)
  const late = hosts.flatMap(({ host, since_ms }) => (since_ms !== null && since_ms > now_ms - DAY_MS ? [{ host, since_ms }] : []))
  const date = dateTime(Math.max(0, ...late.map(({ since_ms }) => since_ms)))
  const machines = machinesNamed(late.map(({ host }) => host))
  const gaps = [
    ...(late.length > 0 ? [hosts.length === 1 ? t('traffic_since', { date }) : t('traffic_late', { date, machines })] : []),
    ...(silent.length > 0 ? [t('traffic_silent', { machines: machinesNamed(silent) })] : []),
  ]
  return { bars, barMs, unknown: Math.max(0, barAt(sinceMs)), gaps }
}
