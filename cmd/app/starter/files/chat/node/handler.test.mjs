// Tests of the handler, which need no cluster: node --test
import assert from 'node:assert/strict'
import test from 'node:test'

import { handle } from './handler.mjs'

const turn = { listener: '1a', attachment: 'anna', values: {} }

test('a newcomer gets the room, and the others get the change', () => {
  const reply = handle({ ...turn, kind: 'open', query: 'name=anna', values: { present: { '2b': 'ben' } } })
  assert.deepEqual(reply.body.present, { '1a': 'anna', '2b': 'ben' })
  assert.deepEqual(reply.publish, [{ body: { present: { '1a': 'anna' } } }])
})

test('a post is stored and published', () => {
  const reply = handle({ ...turn, kind: 'frame', text: 'hello' })
  assert.deepEqual(reply.values, { posts: [{ name: 'anna', text: 'hello' }] })
  assert.deepEqual(reply.publish, [{ body: reply.values }])
})

test('a closed listener is not present', () => {
  const reply = handle({ ...turn, kind: 'close', values: { present: { '1a': 'anna', '2b': 'ben' } } })
  assert.deepEqual(reply.values, { present: { '2b': 'ben' } })
})

test('an unknown message is refused', () => {
  assert.deepEqual(handle({ ...turn, kind: 'message' }), { status: 400 })
})
