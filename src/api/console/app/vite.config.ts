import { join } from 'node:path'
import { svelte } from '@sveltejs/vite-plugin-svelte'
import { defineConfig } from 'vite'

// The check that the built files are in step builds a second time, elsewhere.
const outDir = process.env.ONGGI_CONSOLE_OUT ?? join(import.meta.dirname, '../dist')

export default defineConfig({
  plugins: [svelte()],
  // The server inserts the build's version into the URLs in index.html (assets.rs). Relative URLs inherit it.
  experimental: { renderBuiltUrl: (file, { hostType }) => (hostType === 'html' ? `/${file}` : { relative: true }) },
  build: {
    outDir,
    emptyOutDir: true,
    // The output is committed. A hash in the names would change every file that imports a changed one.
    rolldownOptions: { output: { entryFileNames: 'assets/[name].js', chunkFileNames: 'assets/[name].js', assetFileNames: 'assets/[name][extname]' } },
    // The packages of the server have these notices (.ci/packages/notices).
    license: { fileName: 'licences.json' },
    target: 'es2023',
    // The first that know `light-dark()`: rewritten for older ones, the switch of the theme would not reach it.
    cssTarget: ['chrome123', 'firefox120', 'safari17.5'],
    // Data URIs would need a wider content security policy.
    assetsInlineLimit: 0,
    modulePreload: { polyfill: false },
  },
})
