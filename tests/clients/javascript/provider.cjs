// An identity provider for the tests of single sign-on: oidc-provider, with a sign-in page that asks only for a name.
// Usage: provider.cjs PORT SETTINGS. The file has the client and the people, who are read again for each request.
const { generateKeyPairSync } = require('node:crypto')
const { appendFileSync, readFileSync } = require('node:fs')
const { createServer } = require('node:http')
const { text } = require('node:stream/consumers')
const { Provider } = require('oidc-provider')

const [port, file] = process.argv.slice(2)
const settings = () => JSON.parse(readFileSync(file, 'utf8'))

async function signIn(provider, request, response) {
  if (request.method === 'GET') {
    response.setHeader('Content-Type', 'text/html')
    return response.end('<!doctype html><title>Provider</title><form method="post"><input name="person"><button>Go</button></form>')
  }
  const accountId = new URLSearchParams(await text(request)).get('person')
  const { params } = await provider.interactionDetails(request, response)
  const grant = new provider.Grant({ accountId, clientId: params.client_id })
  grant.addOIDCScope(params.scope)
  await provider.interactionFinished(request, response, { login: { accountId }, consent: { grantId: await grant.save() } })
}

function main() {
  const { client, claims_in_token: claimsInToken } = settings()
  const provider = new Provider(`http://localhost:${port}`, {
    clients: [{ ...client, grant_types: ['authorization_code', 'refresh_token'] }],
    jwks: { keys: [generateKeyPairSync('rsa', { modulusLength: 2048 }).privateKey.export({ format: 'jwk' })] },
    claims: { openid: ['sub'], profile: ['preferred_username'], email: ['email', 'email_verified'], groups: ['groups', 'policy'] },
    conformIdTokenClaims: !claimsInToken,
    features: { devInteractions: { enabled: false } },
    rotateRefreshToken: true,
    findAccount: (_, accountId) => {
      const person = settings().people[accountId]
      // For null, the provider would answer with a server error instead of `invalid_grant`.
      return person ? { accountId, claims: () => ({ sub: accountId, ...person }) } : undefined
    },
  })
  provider.use(async (context, next) => {
    await next()
    if (!settings().omits_id_token || !context.body?.id_token) return
    delete context.body.id_token
    appendFileSync(`${file}.omitted`, '.')
  })
  const answer = provider.callback()
  createServer((request, response) => {
    if (settings().is_down) return response.writeHead(503).end()
    if (!request.url.startsWith('/interaction/')) return answer(request, response)
    return signIn(provider, request, response).catch((error) => response.writeHead(500).end(String(error)))
  }).listen(port, '127.0.0.1', () => console.log('listening'))
}

main()
