#!/usr/bin/env node
// The shop's billing. It numbers a customer's invoices, and sends each order its number.
import { serve } from './serve.mjs'

serve(({ key, from, fromGroup, body, values: { total = 0, invoices = 0 } }) => {
  if (fromGroup !== 'shop') return { body: { total, invoices } }
  return { values: { total: total + body, invoices: invoices + 1 }, send: [{ group: 'shop', to: from, body: `${key}-${invoices + 1}` }] }
})
