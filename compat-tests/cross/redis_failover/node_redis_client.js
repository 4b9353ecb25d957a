// node-redis' cluster client (see run).
const { createCluster } = require('redis')
const { addresses, name, lanes, error, run } = require('./steady.js')

const r = createCluster({ rootNodes: addresses.map(socket => ({ socket })) })
r.on('error', error)
const key = n => `{${lanes[n % lanes.length]}}:${name}:${n}`

r.connect().then(() => run(n => r.set(key(n), String(n)), async (count, found) => {
  for (let n = 0; n < count; n++) if (await r.get(key(n)) === String(n)) found(n)
}))
