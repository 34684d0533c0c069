// Tests of the handler, which need no cluster: node --test
import assert from 'node:assert/strict'
import test from 'node:test'

import { startFlow, whyNoFlow } from './flow.mjs'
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

test('each cart keeps its items for a day', { skip: whyNoFlow }, async (t) => {
  const flow = startFlow(t, handle)
  await flow.request('anna', 'POST', '/carts/anna/items', { body: { name: 'tea' } })
  assert.deepEqual((await flow.request('anna', 'GET', '/carts/anna')).body, { items: ['tea'] })
  assert.deepEqual((await flow.request('ben', 'GET', '/carts/ben')).body, { items: [] })

  await flow.wait(24 * 60 * 60)
  assert.deepEqual((await flow.request('anna', 'GET', '/carts/anna')).body, { items: [] })
})
