// A reporter for Node's test runner. It adds failed tests to the list that `make test` prints at its end.
import { appendFileSync } from 'node:fs'
import { basename } from 'node:path'

const MESSAGE_LINES_MAX = 5

export default async function* listFailures(events) {
  const list = process.env.ONGGI_FAILED_TESTS
  for await (const { type, data } of events) {
    if (!list || type !== 'test:fail') continue
    const { error } = data.details
    const lines = String(error.cause?.message ?? error.message).split('\n').filter((line) => line.trim())
    appendFileSync(list, [`FAILED: ${data.name} ${basename(data.file ?? '')}`, ...lines.slice(0, MESSAGE_LINES_MAX), ''].join('\n'))
  }
  // A reporter must be a generator, but this one prints nothing.
  yield ''
}
