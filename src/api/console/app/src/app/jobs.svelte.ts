// Tells the panel of jobs, which is loaded later, what this page has begun.

/** A move or a copy to another drive. The server reports no progress for it, so the page counts the entries. */
interface Crossing {
  id: symbol
  text: string
  done: number
  all: number
}

/** `copying` has the destination of each copy. */
export const jobs = $state({ copying: [] as string[], crossing: [] as Crossing[], given: 0 })
