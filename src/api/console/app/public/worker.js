// Worker: takes files that another app of this device shares with Onggi, and keeps them until the page fetches them (src/upload/shared.ts).
// Its scope is that one address: no other request passes through it.
addEventListener('fetch', (event) => {
  if (event.request.method === 'POST') event.respondWith(taken(event.request))
})

async function taken(request) {
  const files = (await request.formData()).getAll('files')
  const cache = await caches.open('onggi.shared')
  await Promise.all(files.map((file) => cache.put(`/share-target/${crypto.randomUUID()}/${encodeURIComponent(file.name)}`, new Response(file))))
  return Response.redirect(new URL('/drive', request.url), 303)
}
