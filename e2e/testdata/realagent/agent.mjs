#!/usr/bin/env node
// Sessions with a language model, whose answers stream to their listeners and can be cancelled.
// Lines that end in "// W" work around something that turns lack: a task cannot read its key's history.
import process from 'node:process'
import { TextDecoderStream } from 'node:stream/web'

import { serve } from './serve.mjs'

const { MODEL_URL, PACELINE_SERVICE, PACELINE_TOKEN } = process.env
const entryName = (number) => `history/${String(number).padStart(9, '0')}`

function session({ kind, method, path, query, body, result, error, reads, values: { length = 0, running = false } }) {
  const append = (entry) => ({ length: length + 1, [entryName(length + 1)]: entry })
  if (kind === 'open') return { body: { running } }
  if (kind === 'result' && error) return { values: { running: null }, publish: [{ body: { error } }] }
  if (kind === 'result') return { values: { ...append(result), running: null }, publish: [{ body: result }] }
  if (kind !== 'request') return {}

  if (method === 'GET') return reads.length ? { body: reads[0] } : { read: { prefix: 'history/', after: entryName(query || 0), limit: 10 } } // W
  if (path.endsWith('/cancel')) return { cancel: ['answer'] }
  if (running) return { status: 409, body: 'busy' }
  if (body.upload) return { values: append(body) }
  return { status: 202, values: { ...append(body), running: true }, tasks: [{ name: 'answer', timeout: 180 }] }
}

async function readHistory(key) { // W
  const history = [], headers = { Authorization: `Bearer ${PACELINE_TOKEN}` } // W
  for (let more = true; more;) { // W
    const page = await (await fetch(`${PACELINE_SERVICE}/sessions/${encodeURIComponent(key)}?${history.length}`, { headers })).json() // W
    history.push(...Object.values(page.values)) // W
    more = page.more // W
  } // W
  return history // W
} // W

async function answer({ key }, progress) {
  const response = await fetch(MODEL_URL, { method: 'POST', body: JSON.stringify(await readHistory(key)) })
  if (!response.ok) throw new Error(`the model has responded with ${response.status}`)

  let answer = ''
  for await (const words of response.body.pipeThrough(new TextDecoderStream())) {
    answer += words
    progress(words)
  }
  return { result: { answer } }
}

serve((turn, progress) => (turn.kind === 'task' ? answer(turn, progress) : session(turn)))
