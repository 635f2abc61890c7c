// The page over plain HTTP (`web.plain_http`), where the server offers buckets and administration, but no drive.

export const isPlain = location.protocol === 'http:' && !import.meta.env.DEV

const WITHOUT_DRIVE = ['overview', 'buckets', 'bucket', 'connect', 'access', 'server']

export const isServed = (page: string): boolean => !isPlain || WITHOUT_DRIVE.includes(page)

/** The same port also speaks HTTPS. */
export const secureAddress = (): string => `https://${location.hostname}:${location.port || 80}${location.pathname}${location.search}`
