// The attributes of a field for a mail address.

/** Not `type="email"`, with which browsers refuse or rewrite an address like `ana@bücher.example`. */
export const addressInput = { inputmode: 'email', autocapitalize: 'none', spellcheck: false } as const
