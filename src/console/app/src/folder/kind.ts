// Kinds of files, which determine the icon and the preview.
import type { Entry, FileEntry } from '../api/types'
import type { IconName } from '../ui/icons'

export type Kind = 'image' | 'video' | 'audio' | 'pdf' | 'markdown' | 'text' | 'other'

const textual = /^(text\/|application\/(json|xml|toml|yaml|x-yaml|x-sh|javascript|sql))/
const textNames = /\.(txt|rs|ts|js|svelte|py|go|c|h|cpp|java|sh|toml|ya?ml|json|xml|csv|log|ini|conf|sql|css|html?)$/i

export function kindOf(file: FileEntry): Kind {
  const type = file.mime_type
  if (type.startsWith('image/')) return 'image'
  if (type.startsWith('video/')) return 'video'
  if (type.startsWith('audio/')) return 'audio'
  if (type === 'application/pdf') return 'pdf'
  if (type === 'text/markdown' || /\.(md|markdown)$/i.test(file.name)) return 'markdown'
  return textual.test(type) || textNames.test(file.name) ? 'text' : 'other'
}

const EDITED_BYTES_MAX = 1_000_000

export const isEditable = (file: FileEntry): boolean => ['text', 'markdown'].includes(kindOf(file)) && file.size <= EDITED_BYTES_MAX

const iconsOf: Record<Kind, IconName> = { image: 'image', video: 'media', audio: 'media', pdf: 'text', markdown: 'text', text: 'text', other: 'file' }

export const iconOf = (entry: Entry): IconName => (entry.type === 'folder' ? 'folder' : iconsOf[kindOf(entry)])
