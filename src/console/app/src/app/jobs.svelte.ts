// Tells the panel of jobs, which is loaded later, what this page has begun.
export const jobs = $state({ copying: 0, given: 0 })
