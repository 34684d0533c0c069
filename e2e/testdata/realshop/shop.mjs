#!/usr/bin/env node
// A shop with stock, payments, mail and invoices. Lines that end in "// W" work around something that turns lack:
// lists across keys, counting the items' answers, and choosing a handler by key.
import { post, serve } from './serve.mjs'

async function order({ kind, method, key, id, from, fromGroup, name, task, result, body, values: { order } }) {
  if (kind === 'task') return { result: await post(`/${name}`, id, body) }
  if (kind === 'result' && name !== 'charges') return {}
  if (kind === 'result' && result === null) return finish(key, order, 'payment unavailable', { name: 'voids', body: { order: key, charge: task } })
  if (kind === 'result') return finish(key, order, result ? 'paid' : 'declined')
  if (fromGroup === 'billing') return { values: { order: { ...order, invoice: body } } }
  if (kind === 'request') {
    if (method !== 'POST' || order) return { status: order ? 200 : 404, body: order }
    order = { customer: body.customer, items: body.items, total: body.total, client: id }
    Object.assign(order, { held: [], answers: 0 }) // W
    return { defer: true, values: { order }, send: [...order.items.map((to) => ({ to, body: 'reserve' })), ...index(key, order)] }
  }

  order.answers++ // W: collects the answers by hand
  if (body === 'held') order.held.push(from) // W
  if (order.answers < order.items.length) return { values: { order } } // W
  if (order.held.length < order.items.length) return finish(key, order, 'sold out')
  return { values: { order }, tasks: [{ name: 'charges', body: { order: key, total: order.total }, attempts: 3, timeout: 5 }] }
}

function finish(key, { client, ...order }, outcome, ...tasks) {
  order.outcome = outcome
  const send = index(key, order)
  if (outcome === 'paid') send.push({ group: 'billing', to: order.customer, body: order.total })
  else send.push(...order.held.map((to) => ({ to, body: 'release' })))
  tasks.push({ name: 'mails', body: { order: key, outcome } })
  return { values: { order }, send, tasks, respond: [{ to: client, body: outcome }] }
}

function item({ kind, method, from, body, values: { stock = 0 } }) {
  if (kind === 'request') return method === 'GET' ? { body: { stock } } : { values: { stock: body.stock } }
  if (body === 'release') return { values: { stock: stock + 1 } }
  return { values: { stock: Math.max(stock - 1, 0) }, send: [{ to: from, body: stock > 0 ? 'held' : 'none' }] }
}

const index = (key, order) => [ // W: there is no query across keys, so two lists are kept by hand
  { to: `list-${order.customer}`, body: order.outcome ?? 'open' }, // W
  { to: 'list-open', body: order.outcome ? null : 'open' }] // W
function list({ kind, from, body, query, reads }) { // W
  if (kind === 'message') return { values: { [`orders/${from}`]: body } } // W
  return reads?.length ? { body: reads[0] } : { read: { prefix: 'orders/', after: query || null, limit: 1000 } } // W
} // W

serve((turn) => ({ order, item, list })[turn.key.split('-')[0]]?.(turn) ?? (turn.kind === 'request' ? { status: 404 } : {})) // W
