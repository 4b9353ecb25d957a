// node-redis' cluster client (see run).
const { createCluster } = require('redis')
const { addresses, policy, received, serve } = require('./driver.js')

const r = createCluster({ rootNodes: addresses.map(socket => ({ socket })), useReplicas: policy === 'useReplicas' })
r.on('error', () => {})
r.connect().then(() => serve({
  set: (key, value) => r.set(key, value),
  get: key => r.get(key),
  scan: () => Array.fromAsync(r.scanIterator()),
  keys: () => r.keys('*'),
  flush: () => r.flushAll(),
  load: script => r.scriptLoad(script),
  evalsha: (sha, key) => r.evalSha(sha, { keys: [key] }),
  subscribe: channel => r.subscribe(channel, received),
  publish: (channel, text) => r.publish(channel, text)
}))
