/* eslint-env node */
const { deepStrictEqual: expect } = require('node:assert')
const { createClient } = require('redis')

async function connect(port) {
  const client = createClient({ url: `redis://127.0.0.1:${port}` })
  await client.connect()
  return client
}

const uses = {
  async strings(client) {
    await client.set('user:1', 'alice', { EX: 600 })
    await client.mSet({ 'user:2': 'bob', other: 'x' })
    expect(await client.mGet(['user:1', 'absent']), ['alice', null])

    const keys = []
    for await (const key of client.scanIterator({ MATCH: 'user:*' })) keys.push(key)
    expect(keys.sort(), ['user:1', 'user:2'])
  },

  async multi(client) {
    expect(await client.multi().incr('hits').expire('hits', 600).set('last', 'alice').exec(), [1, true, 'OK'])
    expect(await client.mGet(['hits', 'last']), ['1', 'alice'])
  },

  async hash(client) {
    await client.hSet('user', 'name', 'alice')
    expect(await client.hGet('user', 'name'), 'alice')
  },

  async subscribe(client) {
    let receive
    const received = new Promise(resolve => { receive = resolve })
    await client.subscribe('news', receive)

    const publisher = await connect(process.env.REDIS_OTHER_PORT)
    await publisher.publish('news', 'hello')
    expect(await received, 'hello')
  },
}

connect(process.env.REDIS_PORT).then(uses[process.argv[2]]).then(() => process.exit(0))
