// Tells the panel of jobs, which is loaded later, what this page has begun. `copying` has the destination of each copy.
export const jobs = $state({ copying: [] as string[], given: 0 })
