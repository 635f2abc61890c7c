// Kinds of files, which determine the icon and the preview.
import type { Entry, FileEntry } from '../api/types'
import type { IconName } from '../ui/icons'

export type Kind = 'image' | 'video' | 'audio' | 'pdf' | 'markdown' | 'text' | 'other'

const textual = /^(text\/|application\/(json|xml|toml|yaml|x-yaml|x-sh|javascript|sql))/
const textNames = /\.(txt|rs|ts|js|svelte|py|go|c|h|cpp|java|sh|toml|ya?ml|json|xml|csv|tsv|log|ini|conf|sql|css|html?)$/i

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

export const isTable = (file: FileEntry): boolean => /\.[ct]sv$/i.test(file.name) || /^text\/(csv|tab-separated-values)/.test(file.mime_type)

export const isHtml = (file: FileEntry): boolean => /\.html?$/i.test(file.name)

/** Whether only the contents can tell that a file is text. */
export const mayBeText = (file: FileEntry): boolean => kindOf(file) === 'other' && file.size > 0 && ['file', 'code'].includes(iconOf(file))

const iconsOf: Record<Kind, IconName> = { image: 'image', video: 'media', audio: 'audio', pdf: 'pdf', markdown: 'text', text: 'text', other: 'file' }
const iconsByEnding: [RegExp, IconName][] = [
  [/\.(docx?|odt|rtf|pages|hwpx?)$/i, 'document'],
  [/\.(xls[xmb]?|ods|numbers|[ct]sv)$/i, 'sheet'],
  [/\.(pptx?|odp)$/i, 'slides'],
  [/\.(zip|7z|rar|tar|t?gz|bz2|xz|zst|iso|dmg)$/i, 'archive'],
  [/\.(rs|[jt]sx?|mjs|svelte|py|rb|php|go|c|h|cpp|cs|java|kt|swift|sh|toml|ya?ml|json|xml|sql|css|html?)$/i, 'code'],
]

export function iconOf(entry: Entry): IconName {
  if (entry.type === 'folder') return 'folder'
  const kind = kindOf(entry)
  const byEnding = kind === 'text' || kind === 'other' ? iconsByEnding.find(([endings]) => endings.test(entry.name)) : undefined
  return byEnding?.[1] ?? iconsOf[kind]
}
