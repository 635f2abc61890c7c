// The recommended rules for JavaScript, TypeScript and Svelte, also for the tests in a browser (tests/console/check.mjs).
import js from '@eslint/js'
import { defineConfig } from 'eslint/config'
import svelte from 'eslint-plugin-svelte'
import globals from 'globals'
import ts from 'typescript-eslint'

export default defineConfig(
  { ignores: ['src/api/generated'] },
  js.configs.recommended,
  ts.configs.recommended,
  svelte.configs.recommended,
  { languageOptions: { globals: { ...globals.browser, ...globals.node } } },
  { files: ['**/*.svelte', '**/*.svelte.ts'], languageOptions: { parserOptions: { parser: ts.parser } } },
  {
    rules: {
      // Sets and parameters are replaced here, and never changed.
      'svelte/prefer-svelte-reactivity': 'off',
      // Without `{' '}`, Svelte drops the space.
      'svelte/no-useless-mustaches': 'off',
    },
  },
)
