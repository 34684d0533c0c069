// Runs each turn-*.json in this folder, which "paceline durable save-turn" writes.
// The handler's own calls to the outside do happen, with the turn's real id.
import assert from 'node:assert/strict'
import { readdirSync, readFileSync } from 'node:fs'
import process from 'node:process'
import test from 'node:test'

import { handle } from './handler.mjs'

const folder = new URL('.', import.meta.url)

/**
 * Fails on what the server in main.mjs refuses.
 * @type {(this: any, name: string, value: unknown) => unknown}
 */
function refuseLoss(name, value) {
  const given = this[name] instanceof Date ? this[name].getTime() : value
  const isDropped = ['undefined', 'function', 'symbol'].includes(typeof given)
  if (isDropped || (typeof given === 'number' && !Number.isFinite(given))) {
    throw new TypeError(`${name ? `"${name}" in the reply` : 'the reply'} is ${String(given)}; check the lookup or the return that gives it`)
  }
  return value
}

for (const file of readdirSync(folder).filter(name => /^turn-.*\.json$/.test(name))) {
  test(`${file} does not fail`, async () => {
    const text = readFileSync(new URL(encodeURIComponent(file), folder), 'utf8')
    const turn = JSON.parse(text)
    const isTask = turn.kind === 'task'
    assert.ok(!isTask || process.env.RUN_SAVED_TASKS === '1', 'this task would call the outside again; RUN_SAVED_TASKS=1 allows it')

    const reply = await handle(turn)
    const json = JSON.stringify(reply, refuseLoss)

    const hasClient = ['request', 'open', 'frame'].includes(turn.kind)
    assert.ok((reply.status || 200) < (hasClient ? 500 : 300), `the reply is ${json}`)
    assert.ok(!reply.error, `the task gives up: ${json}`)
    assert.ok(!isTask || (reply.result ?? null) !== null, `the task has no result: ${json}`)
    assert.ok(!reply.read, `add these values to the file's reads: ${json}`)
    assert.ok(!([401, 403].includes(reply.status) && text.includes('REDACTED')), "put a credential into the file's headers")
  })
}
