// ioredis' cluster client (see run). The application sends commands without a key to each master.
const { Cluster } = require('ioredis')
const { addresses, policy, received, serve } = require('./driver.js')

const r = new Cluster(addresses, { scaleReads: policy })
const onMasters = action => Promise.all(r.nodes('master').map(action))
r.on('error', () => {})
r.on('message', (channel, message) => received(message))
r.once('ready', () => serve({
  set: (key, value) => r.set(key, value),
  get: key => r.get(key),
  scan: () => onMasters(node => node.scanStream().toArray()),
  keys: () => onMasters(node => node.keys('*')),
  flush: () => onMasters(node => node.flushall()),
  load: script => onMasters(node => node.script('LOAD', script)),
  evalsha: (sha, key) => r.evalsha(sha, 1, key),
  subscribe: channel => r.subscribe(channel),
  publish: (channel, text) => r.publish(channel, text)
}))
