// Provides the tests of a file with a node, a browser, and the signed-in user ana, and stops them afterwards.
import { after, afterEach, before } from 'node:test'
import { Node, user } from './node.mjs'
import { Browser } from './person.mjs'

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

  afterEach(async (test) => {
    if (ana && !test.passed) console.log(`${await ana.describe()}\nlog of the server:\n${node.endOfLog()}`)
  })

  after(async () => {
    await browser?.end()
    await node?.end()
  })
}
