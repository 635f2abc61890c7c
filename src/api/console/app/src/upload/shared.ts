// Files that other apps of this device share. Onggi must be installed as an app; `public/worker.js` stores the files.
// Any website can send files in the same way, so they are uploaded only after the user has seen them and agreed
// (FilesFromApps.svelte).

const CACHE = 'onggi.shared'

interface TrustedTypes {
  createPolicy(name: string, rules: { createScriptURL: () => string }): { createScriptURL: (url: string) => string }
}

/** Registers the worker if the page is installed. Only then is it offered to other apps. */
export function listenToApps(): void {
  if (!('serviceWorker' in navigator) || !matchMedia('(display-mode: standalone)').matches) return
  const address = '/worker.js'
  const { trustedTypes } = window as { trustedTypes?: TrustedTypes }
  const policy = trustedTypes?.createPolicy('onggi-worker', { createScriptURL: () => address })
  // Browsers refuse the worker if they do not trust the certificate. Sharing is not possible then.
  navigator.serviceWorker.register(policy?.createScriptURL(address) ?? address, { scope: '/share-target' }).catch(() => {})
}

/** Returns the files that were shared since the last call. */
export async function sharedByApps(): Promise<File[]> {
  // Some browsers have no cache storage, or deny access to it.
  if (!('caches' in window) || !(await caches.has(CACHE).catch(() => false))) return []
  const cache = await caches.open(CACHE)
  const files: File[] = []
  for (const { url } of await cache.keys()) {
    const content = await (await cache.match(url))?.blob()
    // Without slashes, so that the name cannot lead to another folder.
    const name = decodeURIComponent(url.slice(url.lastIndexOf('/') + 1)).replace(/[/\\]/g, '')
    if (content) files.push(new File([content], name, { type: content.type }))
  }
  await forgetShared()
  return files
}

export async function forgetShared(): Promise<void> {
  if ('caches' in window) await caches.delete(CACHE).catch(() => false)
}
