// The parameters and the body of an operation as a form, the request as a line for curl, and its response. What is left
// empty has the document's example. The values are in the address, but for credentials; nothing is sent before a click.
import { h } from '../dom.js'
import { act, apiOrigin } from '../act.js'
import { call, problem, signedIn } from '../net.js'
import { asCurl } from '../shell.js'
import { param, setParams } from '../parts.js'
import { may, onForget, state, whyNot } from '../store.js'
import { ms } from '../words.js'
import { bodyField, bodyOf } from './example.js'
import { typeName } from './schema.js'

const MAX_CHARS = 50_000
const MAX_MS = 10_000 // streams and blocking reads do not end by themselves
let answer = null // to the last try
const RECOVERY_KEY = 'Paceline-Recovery-Key' // never passes through a browser
const unlisted = new Map([['session', ''], [RECOVERY_KEY, '']]) // credentials, or a person's name
onForget(() => {
  answer?.stop.abort()
  answer = null
  for (const name of unlisted.keys()) unlisted.set(name, '')
})

const valueOf = name => unlisted.get(name) ?? param(name)
const valueOrExample = p => valueOf(p.name) || String(p.example ?? '')

export function request(op, draw) {
  const given = where => op.parameters.filter(p => p.in === where && valueOrExample(p)).map(p => [p.name, valueOrExample(p)])
  const inPath = Object.fromEntries(given('path')), query = String(new URLSearchParams(given('query')))
  const path = op.path.replace(/{(\w+)}/g, (_, name) => encodeURIComponent(inPath[name])) + (query && '?' + query)
  const types = Object.keys(op.responses[200]?.content ?? {}), accept = types.find(t => t === 'application/json') ?? types[0] ?? '*/*'
  const body = bodyOf(op), isRead = op.method === 'GET'
  const headers = { ...(body && { 'Content-Type': body.type }), ...Object.fromEntries(given('header')) }
  const r = { method: op.method, path, headers, text: body?.text, file: body?.file }

  const isFile = accept === 'application/octet-stream' || op.operationId === 'save-backup'
  const leavesPath = Object.values(inPath).some(value => /^\.\.?$/.test(value)) // the URL would resolve it, and call another operation
  const hasControls = Object.values(headers).some(value => /[^ -~]/.test(value)) // a link could bring them, and a terminal would obey them
  const invalid = leavesPath ? '# A name in the path cannot be "." or "..".' : hasControls && '# A header can have only printable ASCII characters.'
  const line = invalid || asCurl(r, apiOrigin(), op.role !== 'public' && signedIn()) + (isFile ? ' -o FILE' : '')
  const hasCredential = op.path === '/v1/session' || op.path === '/v1/cluster/recovery-key' // the page would lose its own session, show the key, or set one that nobody has
  const needsCurl = isFile || r.file || hasCredential
  const subject = inPath.group ?? inPath.keyspace ?? inPath.template ?? param('group')
  const canTry = !needsCurl && !invalid && (op.role === 'public' || may(op.operationId, subject))
  const reason = canTry ? '' : whyNot(op.operationId, subject)

  const copy = () => navigator.clipboard.writeText(line).catch(() => {}) // the line can still be selected
  const onsubmit = e => {
    e.preventDefault()
    if (canTry && isRead) send(op.operationId, path, { Accept: accept, ...headers }, draw)
  }
  return h('form', { onsubmit }, h('h2', null, 'Request'),
    h('pre', { class: 'curl' }, line),
    h('div', { class: 'acts' }, canTry && (isRead ? h('button', { class: 'apply' }, 'Send') : confirmedWrite(op, r, subject, inPath)),
      navigator.clipboard && h('button', { type: 'button', class: 'act', onclick: copy }, 'Copy as curl')),
    h('p', { role: 'status' }, answer?.id === op.operationId && answer.says || reason),
    answer?.id === op.operationId && answer.text && h('pre', { key: 'answer', class: 'answer', tabindex: 0 }, answer.text),
    bodyField(op, draw), op.parameters.map(p => input(p, draw)))
}

/** Operations that delete data, or whose body can ask for that. */
const DESTRUCTIVE = new Set([
  'delete-keyspace', 'recover-keyspace', 'delete-key', 'delete-volume', 'abandon-volume', 'adopt-volume', 'delete-session-data', 'delete-group',
  'delete-secret', 'delete-token', 'delete-notifier', 'delete-pool', 'discard-pool-machine', 'remove-node', 'apply', 'reset-access',
  'salvage-stores',
])

/** The button that opens the sheet for a request other than GET. */
function confirmedWrite(op, r, subject, inPath) {
  return act({
    confirm: DESTRUCTIVE.has(op.operationId) && (Object.values(inPath).at(-1) || op.operationId),
    route: op.operationId, group: subject, label: 'Send', title: `Send ${op.method} ${r.path}`,
    says: () => [h('p', null, op.summary + '.'), h('p', null, 'The request goes to this cluster, and takes effect at once.')],
    request: () => r,
    send: sent => write(op, sent),
  })
}

/** Sends a confirmed request. A refusal is thrown, for the sheet to show. */
async function write(op, { method, path, headers, text, key }) {
  const isRepeatable = op.parameters.some(p => p.name === 'Idempotency-Key'), began = performance.now()
  answer?.stop.abort()
  const a = answer = { id: op.operationId, says: '', text: '', stop: new AbortController() }
  try {
    const res = await call(path, { method, body: text, headers: { ...(isRepeatable && { 'Idempotency-Key': key }), ...headers } })
    if (!res.ok) throw await problem(res)
    await receive(a, res, began)
  } catch (err) {
    if (isRepeatable || err.status < 500) throw err
    a.says = `The outcome is unknown, and sending the request again may repeat it: ${err.message}`
  }
}

function input(p, draw) {
  const oninput = e => {
    if (!unlisted.has(p.name)) return setParams({ [p.name]: e.target.value })
    unlisted.set(p.name, e.target.value)
    draw()
  }
  const rows = { group: state.groups, node: state.nodes, keyspace: state.keyspaces }[p.name]
  const choices = p.schema.enum ?? rows?.map(r => r.name) ?? (p.schema.type === 'boolean' && ['true', 'false'])
  return h('label', { key: p.name, class: 'field' },
    h('span', null, h('code', null, p.name), ' ', h('small', null, `${typeName(p.schema)}, ${p.in} parameter`, p.required && ', required')),
    h('input', {
      name: p.name, 'aria-label': p.name, placeholder: p.example ?? p.schema.default, autocomplete: 'off', list: choices && 'choices-' + p.name,
      value: valueOf(p.name), oninput, disabled: p.name === RECOVERY_KEY,
    }),
    choices && h('datalist', { id: 'choices-' + p.name }, choices.map(c => h('option', null, c))),
    p.description && h('small', null, p.description))
}

async function send(id, path, headers, draw) {
  answer?.stop.abort()
  const a = answer = { id, says: 'Loading…', text: '', stop: new AbortController() }, began = performance.now()
  const timer = setTimeout(() => a.stop.abort(), MAX_MS)
  draw()
  try {
    await receive(a, await call(path, { headers, signal: a.stop.signal }), began)
  } catch (err) {
    a.says = a.stop.signal.aborted ? `${a.says} Stopped after ${MAX_MS / 1000} s; use curl to keep the connection open.` : `Request failed: ${err.message}`
  }
  clearTimeout(timer)
  a.stop.abort()
  draw()
}

/** Fills in the status and the text of a response. */
async function receive(a, res, began) {
  a.says = `${res.status} ${res.statusText} from ${res.headers.get('Paceline-Served-By') ?? '–'} in ${ms(performance.now() - began)}.`
  const reader = res.body?.pipeThrough(new TextDecoderStream()).getReader()
  for (let part; reader && a.text.length <= MAX_CHARS && !(part = await reader.read()).done;) a.text += part.value
  if (a.text.length > MAX_CHARS) a.says += ' Response truncated; use curl to get all of it.'
  a.text = indent(a.text.slice(0, MAX_CHARS))
}

/** Indents JSON, unless that would round one of its numbers. */
function indent(text) {
  try {
    return /[:,[]\s*-?\d{16}/.test(text) ? text : JSON.stringify(JSON.parse(text), null, 2)
  } catch {
    return text
  }
}
