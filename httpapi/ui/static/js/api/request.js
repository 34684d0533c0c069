// The parameters of an operation as a form, the request as a line for curl, and for a GET its answer.
// The values are in the address, but for the id of a session; nothing is sent before a click.
import { h } from '../dom.js'
import { apiOrigin } from '../act.js'
import { call, signedIn } from '../net.js'
import { asCurl } from '../shell.js'
import { param, setParams } from '../parts.js'
import { may, onForget, state } from '../store.js'
import { ms } from '../words.js'
import { typeName } from './schema.js'

const MAX_CHARS = 50_000
const MAX_MS = 10_000 // streams and blocking reads do not end by themselves
let answer = null // to the last try
let session = '' // it may be a credential or a person's name
onForget(() => { answer?.stop.abort(); answer = null; session = '' })

const valueOf = name => name === 'session' ? session : param(name)

export function request(op, draw) {
  const given = where => op.parameters.filter(p => p.in === where && valueOf(p.name)).map(p => [p.name, valueOf(p.name)])
  const query = String(new URLSearchParams(given('query')))
  const path = op.path.replace(/{(\w+)}/g, (_, name) => encodeURIComponent(valueOf(name)) || name.toUpperCase()) + (query && '?' + query)
  const types = Object.keys(op.responses[200]?.content ?? {}), accept = types.find(t => t === 'application/json') ?? types[0] ?? '*/*'
  const isFile = accept === 'application/octet-stream', line = curl(op, path, given('header'), isFile)
  const canTry = op.method === 'GET' && !isFile && (op.role === 'public' || may(op.operationId, param('group') || param('keyspace') || param('template')))
  const copy = () => navigator.clipboard.writeText(line).catch(() => {}) // the line can still be selected
  const onsubmit = e => {
    e.preventDefault()
    if (canTry) send(op.operationId, path, { Accept: accept, ...Object.fromEntries(given('header')) }, draw)
  }
  return h('form', { onsubmit }, h('h2', null, 'Request'), op.parameters.map(p => input(p, draw)),
    h('pre', { class: 'curl' }, line),
    h('div', { class: 'acts' }, canTry && h('button', { class: 'apply' }, 'Send'),
      navigator.clipboard && h('button', { type: 'button', class: 'act', onclick: copy }, 'Copy as curl')),
    h('p', { role: 'status' }, answer?.id === op.operationId && answer.says),
    answer?.id === op.operationId && answer.text && h('pre', { class: 'answer', tabindex: 0 }, answer.text))
}

function input(p, draw) {
  const oninput = e => {
    if (p.name !== 'session') return setParams({ [p.name]: e.target.value })
    session = e.target.value
    draw()
  }
  const rows = { group: state.groups, node: state.nodes, keyspace: state.keyspaces }[p.name]
  const choices = p.schema.enum ?? rows?.map(r => r.name) ?? (p.schema.type === 'boolean' && ['true', 'false'])
  return h('label', { key: p.name, class: 'field' },
    h('span', null, h('code', null, p.name), ' ', h('small', null, `${typeName(p.schema)}, ${p.in} parameter`, p.required && ', required')),
    h('input', {
      name: p.name, 'aria-label': p.name, required: p.required, autocomplete: 'off', list: choices && 'choices-' + p.name,
      value: valueOf(p.name), oninput,
    }),
    choices && h('datalist', { id: 'choices-' + p.name }, choices.map(c => h('option', null, c))),
    p.description && h('small', null, p.description))
}

function curl(op, path, headers, isFile) {
  const types = Object.keys(op.requestBody?.content ?? {}), type = types.find(t => t.endsWith('json')) ?? types[0]
  return [
    asCurl({ method: op.method, path, headers: Object.fromEntries(headers) }, apiOrigin(), op.role !== 'public' && signedIn()),
    type && `-H 'Content-Type: ${type}' --data-binary @${type.endsWith('json') ? 'body.json' : 'FILE'}`,
    isFile && '-o FILE',
  ].filter(Boolean).join(' \\\n  ')
}

async function send(id, path, headers, draw) {
  answer?.stop.abort()
  const a = answer = { id, says: 'Loading…', text: '', stop: new AbortController() }, began = performance.now()
  const timer = setTimeout(() => a.stop.abort(), MAX_MS)
  draw()
  try {
    const res = await call(path, { headers, signal: a.stop.signal })
    a.says = `${res.status} ${res.statusText} from ${res.headers.get('Paceline-Served-By') ?? '–'} in ${ms(performance.now() - began)}.`
    const reader = res.body?.pipeThrough(new TextDecoderStream()).getReader()
    for (let part; reader && a.text.length <= MAX_CHARS && !(part = await reader.read()).done;) a.text += part.value
    if (a.text.length > MAX_CHARS) a.says += ' Response truncated; use curl to get all of it.'
    a.text = indent(a.text.slice(0, MAX_CHARS))
  } catch (err) {
    a.says = a.stop.signal.aborted ? `${a.says} Stopped after ${MAX_MS / 1000} s; use curl to keep the connection open.` : `Request failed: ${err.message}`
  }
  clearTimeout(timer)
  a.stop.abort()
  draw()
}

/** Indents JSON, unless that would round one of its numbers. */
function indent(text) {
  try {
    return /[:,[]\s*-?\d{16}/.test(text) ? text : JSON.stringify(JSON.parse(text), null, 2)
  } catch {
    return text
  }
}
