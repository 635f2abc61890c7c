// The pictures that stand for files. Each function returns URLs in the order in which to try them.
import * as files from '../api/files'
import type { Entry, FileEntry } from '../api/types'
import { kindOf } from './kind'

export type ThumbnailOf = (file: FileEntry, size: 'small' | 'large') => string

/** The types of which the server makes thumbnails, if it has the programs. */
const SMALL = /^(image\/(jpeg|png|gif|webp|tiff|bmp|hei[cf]|avif)|video\/|application\/pdf)/
/** Limit for an original in the place of a small thumbnail. */
const ORIGINAL_BYTES_MAX = 4_000_000
/** From this size on, a preview begins with the thumbnail. */
const HEAVY_BYTES = 1_500_000

export const thumbnails = (entry: Entry, of: ThumbnailOf, size: 'small' | 'large' = 'small'): string[] =>
  entry.type === 'file' && SMALL.test(entry.mime_type) ? [of(entry, size)] : []

/** For entries of a drive. */
export function picturesOf(entry: Entry): string[] {
  const isSmallImage = entry.type === 'file' && kindOf(entry) === 'image' && entry.size <= ORIGINAL_BYTES_MAX
  return [...thumbnails(entry, files.thumbnailAddress), ...(isSmallImage ? [files.contentAddress(entry.id, { rev: entry.rev, inline: true })] : [])]
}

/** For the preview of an image. Most browsers cannot show TIFF or HEIC, and a thumbnail would stop an animation. */
export function previewsOf(file: FileEntry, original: string, of: ThumbnailOf | undefined, isZoomed: boolean): string[] {
  const large = of ? thumbnails(file, of, 'large') : []
  const isHeavy = !isZoomed && file.size > HEAVY_BYTES && !/gif|webp/.test(file.mime_type)
  return isHeavy || /tiff|hei[cf]/.test(file.mime_type) ? [...large, original] : [original, ...large]
}

/** Pictures that are loaded at once. The others wait here, where they can be dropped when they leave the screen. */
const LOADING_MAX = 6
const queue = new Set<() => void>()

/** Calls `begin` when it is the caller's turn. Returns how to give up the turn, or the place in the queue. */
export function inTurn(begin: () => void): () => void {
  queue.add(begin)
  if (queue.size <= LOADING_MAX) begin()
  return () => {
    if (queue.delete(begin)) [...queue][LOADING_MAX - 1]?.()
  }
}
