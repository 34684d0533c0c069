#!/usr/bin/env node
// A checkout. Each order is a durable key: it is charged once, and its client gets the outcome.
import process from 'node:process'

import { serve } from './turns.mjs'

const PAYMENTS_URL = process.env.PAYMENTS_URL ?? 'http://127.0.0.1:9100'

/** @param {any} turn */
async function handle({ kind, key, id, method, body: order, values, result }) {
  if (kind === 'task') { // has no lock and no state; it may be slow, fail, and run again
    return { result: await charge(key, order.total, id) }
  }
  if (kind === 'result') { // exactly one for each task, with the task's body
    const state = result ?? 'uncertain' // a failed task may have charged
    const invoice = { group: 'billing', to: order.customer, body: { total: order.total } }
    return {
      values: { state, client: null },
      send: state === 'paid' ? [invoice] : [],
      respond: [{ to: values.client, body: state }],
    }
  }
  if (kind !== 'request') { // an unknown message waits for a version that knows it
    return { status: 400 }
  }
  if (method !== 'POST' || values.state) { // an order is charged once
    return { body: values.state ?? null }
  }
  if (!isValid(order)) {
    return { status: 400, body: 'an order needs a customer and a total in cents' }
  }
  return {
    values: { state: 'open', client: id },
    tasks: [{ body: { customer: order.customer, total: order.total } }],
    defer: true,
  }
}

/**
 * Checks all that later turns rely on, because they cannot refuse the order.
 * @param {any} order
 */
function isValid(order) {
  const isKey = typeof order?.customer === 'string' && /^[\w-]{1,64}$/.test(order.customer)
  return isKey && Number.isInteger(order.total) && order.total > 0 && order.total <= 100_000_000
}

/**
 * Returns "paid" or "declined". It throws if the provider has said neither.
 * @param {string} order
 * @param {number} total
 * @param {string} idempotencyKey
 */
async function charge(order, total, idempotencyKey) {
  const response = await fetch(`${PAYMENTS_URL}/charges`, {
    method: 'POST',
    headers: { 'Content-Type': 'application/json', 'Idempotency-Key': idempotencyKey },
    body: JSON.stringify({ order, total }),
  })
  await response.body?.cancel()

  if (response.ok) return 'paid'
  if (response.status === 402) return 'declined'
  throw new Error(`the provider has responded with ${response.status}`)
}

serve(handle)
