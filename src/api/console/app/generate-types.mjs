// Generates the types of the server's APIs from their OpenAPI descriptions, which the Rust tests keep equal to the Rust
// types. `npm run check` runs it first. The output is not committed.
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import openapiTS, { astToString } from 'openapi-typescript'

/** Each description in `docs` becomes `src/api/generated/NAME.ts`, which `src/api/request.ts` imports. */
const DESCRIPTIONS = { drive: 'files/openapi.json', admin: 'reference/admin-openapi.json' }

// tests/console/check.mjs checks a copy of the sources, outside the repository.
const docs = process.env.ONGGI_CONSOLE_DOCS ?? join(import.meta.dirname, '../../../../docs')
const generated = join(import.meta.dirname, 'src/api/generated')

mkdirSync(generated, { recursive: true })
for (const [name, file] of Object.entries(DESCRIPTIONS)) {
  // A request may leave out a field that has a default.
  const types = await openapiTS(pathToFileURL(join(docs, file)), { defaultNonNullable: false })
  writeFileSync(join(generated, `${name}.ts`), astToString(types))
}
