// The Node.js side of the protocol that `run` describes.
const readline = require('node:readline')
const { setTimeout } = require('node:timers/promises')

const say = (word, value) => console.log(word, [value ?? ''].flat(Infinity).join(' ').replace(/\s+/g, ' '))
const timeout = () => setTimeout(5000).then(() => { throw new Error('no reply within 5 s') })

exports.addresses = process.argv[2].split(',').map(a => ({ host: a.split(':')[0], port: Number(a.split(':')[1]) }))
exports.policy = process.argv[3]
exports.received = message => say('message', message)
exports.serve = async operations => {
  say('ok')
  for await (const line of readline.createInterface({ input: process.stdin })) {
    const [name, ...args] = line.split(' ')
    try {
      say('ok', await Promise.race([operations[name](...args), timeout()]))
    } catch (error) {
      say('error', error)
    }
  }
  process.exit(0)
}
