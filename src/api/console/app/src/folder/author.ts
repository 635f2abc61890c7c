// The name under which the page shows who has written a file or made a change.
import { t } from '../words/words'

interface Authored {
  author?: string | null
  author_deleted?: boolean | null
  /** A visitor of a link did it, and `author` is only the owner of the link. */
  by_visitor?: boolean | null
}

export function authorName({ author, author_deleted, by_visitor }: Authored): string {
  if (by_visitor) return t('author_visitor')
  return author_deleted ? t('author_deleted') : (author ?? '')
}
