// Computes which entries of a long list are rendered. All have the same size.
/** Pixels above and below the visible area that are rendered, too. */
const SPARE_PIXELS = 400

export interface Layout {
  /** Entries in a row: one in a list, several with tiles. */
  columns: number
  height: number
}

export function visible(scrollTop: number, height: number, layout: Layout, count: number): { from: number; to: number } {
  const first = Math.max(0, Math.floor((scrollTop - SPARE_PIXELS) / layout.height))
  const end = Math.ceil((scrollTop + height + SPARE_PIXELS) / layout.height)
  const to = Math.min(count, end * layout.columns)
  return { from: Math.min(first * layout.columns, to), to }
}
