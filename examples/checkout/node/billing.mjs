#!/usr/bin/env node
// Billing. Each customer is a durable key, and gets one invoice for each paid order.
import { serve } from './turns.mjs'

/** @param {any} turn */
function handle({ kind, from, fromGroup, body, values: { count = 0, total = 0 } }) {
  if (kind === 'request') { // clients can only read
    return { body: { invoices: count, total } }
  }
  const isInvoice = Number.isInteger(body?.total) && !('type' in body)
  if (kind !== 'message' || fromGroup !== 'checkout' || !isInvoice) {
    return { status: 400 } // an unknown message waits for a version that knows it
  }

  const name = `invoices/${String(count + 1).padStart(8, '0')}`
  return { values: { count: count + 1, total: total + body.total, [name]: { order: from, total: body.total } } }
}

serve(handle)
