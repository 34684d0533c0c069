// Tests of the handler, which need no cluster: node --test
import assert from 'node:assert/strict'
import test from 'node:test'

import { handle } from './handler.mjs'

const turn = { kind: 'request', method: 'GET', body: null, values: {} }

test('a new cart is empty', () => {
  assert.deepEqual(handle(turn), { body: { items: [] } })
})

test('an item is added', () => {
  const reply = handle({ ...turn, method: 'POST', body: { name: 'tea' }, values: { items: ['milk'] } })
  assert.deepEqual(reply.values, { items: ['milk', 'tea'] })
})

test('an item needs a name', () => {
  const reply = handle({ ...turn, method: 'POST', body: ['tea'] })
  assert.equal(reply.status, 400)
})

test('the alarm empties the cart', () => {
  const reply = handle({ ...turn, kind: 'alarm', values: { items: ['tea'] } })
  assert.deepEqual(reply.values, { items: null })
})

test('an unknown message is refused', () => {
  assert.deepEqual(handle({ ...turn, kind: 'message' }), { status: 400 })
})
