// Provides the tests of a file with a node, a browser, and the signed-in user ana, and stops them afterwards.
import { after, afterEach, before } from 'node:test'
import { Node, user } from './node.mjs'
import { Browser } from './person.mjs'

// A page that hangs never describes itself.
const DESCRIBE_MS_MAX = 30_000

/** `options` are those of the node. */
export function stage(take, options) {
  let node, browser, ana

  before(async () => {
    // One after the other: if the second one fails, the first one can be stopped.
    browser = await Browser.start()
    node = await Node.start(options)
    ana = await browser.person()
    await ana.signIn(node, user)
    await take({ node, browser, ana })
  })

  const explainFailure = async (test) => {
    if (!ana || test.passed) return
    console.log(`log of the server:\n${node.endOfLog()}`)
    console.log(await ana.describe())
  }
  afterEach(explainFailure, { timeout: DESCRIBE_MS_MAX })

  after(async () => {
    await browser?.end()
    await node?.end()
  })
}
