// Runs the npm package http-cache-tests, whose folder is the argument. Prints the port of the suite's origin server,
// reads the Service's URL from standard input, and prints the results as one line of JSON.

import { once } from 'node:events'
import http from 'node:http'
import { createRequire } from 'node:module'
import net from 'node:net'
import { pathToFileURL } from 'node:url'

const root = pathToFileURL(`${process.argv[2]}/`)
const load = path => import(new URL(path, root))
const print = console.log
console.log = console.error

// The suite's own server would listen on all addresses.
const handlers = {}
for (const name of ['config', 'test', 'state']) handlers[name] = (await load(`server/handle-${name}.mjs`)).default
const server = http.createServer((request, response) => {
  const [, name, ...rest] = request.url.split('?')[0].split('/')
  handlers[name](rest, request, response)
})
server.keepAliveTimeout = 0
await once(server.listen(0, '127.0.0.1'), 'listening')
print(server.address().port)

const service = new URL(String(await once(process.stdin, 'data')).trim())
const agent = new http.Agent()
agent.createConnection = () => net.connect(service.port, '127.0.0.1')
const fetch = createRequire(root)('node-fetch')
const { runTests, getResults } = await load('client/runner.mjs')
// Tests of the kind `check` only record what a cache does.
const suites = (await load('tests/index.mjs')).default
const tests = suites.flatMap(suite => suite.tests).filter(test => test.kind !== 'check')
await runTests([{ tests }], (url, init) => fetch(url, { ...init, agent }), false, service.origin, 40)
process.stdout.write(`${JSON.stringify(getResults())}\n`, () => process.exit())
