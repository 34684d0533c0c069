// Talks to whichever node answers. The page comes from one node and outlives
// it: when that node dies, the next one is asked.
import { now, sentence, setClock } from './words.js'

/** What is known of the connection; the bar shows it. Times are the cluster's. */
export const link = {
  node: '', index: 0, at: 0, staleMs: 0, // of the last update
  home: '',    // the node that served the page
  machines: [], // those of the login of `paceline ui`, with their outer addresses
  woke: 0,     // when the tab was last brought to the front
  problem: '', // what a node said when it refused to send updates
  locked: '',  // why a token is asked for; no node is asked again before there is one
  hasLeft: false, // the user has signed out, as opposed to being signed out
}

const SILENCE = 4000 // a node sends an update each second
const SESSION = 12 * 3600_000
const secure = location.protocol === 'https:'

let origins = [location.origin] // the node that sends updates comes first
let allowed = null              // the page's policy names only the members at the time it was loaded
let token = null                // { secret, until }, for the other nodes; never stored
let hangUp = () => {}

export const sleep = ms => new Promise(done => setTimeout(done, ms))
export const signedIn = () => Boolean(token || sessionStorage.getItem('session'))

const canonical = address => address.replace(/^localhost:/, '127.0.0.1:') // as in httpapi/browser.go

/** Whether the page was opened at a member's API address. */
export const isHome = ({ api = '' }) => canonical(api) === canonical(location.host)

/** Tells the addresses of the nodes. */
export function learn(members) {
  const all = members.filter(m => m.api && m.api[0] !== '[' && m.status !== 'left')
    .map(m => isHome(m) ? location.origin : `${location.protocol}//${m.api}`)
  allowed ??= all.includes(location.origin) ? all : [] // else the page came through a tunnel
  origins = [...new Set([...origins, ...allowed])].filter(o => o === location.origin || all.includes(o))
}

// The page's node has the other half of the session, in a cookie. The other nodes get the
// token, but never in plain text.
function credentials(origin) {
  const session = sessionStorage.getItem('session')
  if (origin === location.origin && session) return { 'Paceline-Session': session }
  return token && Date.now() < token.until ? { Authorization: 'Bearer ' + token.secret } : {}
}

/** Asks one node, and locks the page if that node rejects the caller. */
async function ask(origin, path, options) {
  if (link.locked) throw Object.assign(new Error(link.locked), { status: 401 })
  const sent = credentials(origin)
  const res = await fetch(origin + path, {
    cache: 'no-store', ...options, headers: { Accept: 'application/json', ...sent, ...options.headers },
    signal: options.signal ?? AbortSignal.timeout(options.method ? 15_000 : 6000),
  }).catch(err => { throw options.signal?.aborted ? err : new Error('The node is not responding.') })
  if (origin === location.origin) link.home ||= res.headers.get('Paceline-Served-By')
  if (res.headers.has('Paceline-Machines')) link.machines = JSON.parse(res.headers.get('Paceline-Machines'))
  if (res.status !== 401) return res
  const err = await problem(res)
  if (origin !== location.origin && !sent.Authorization) {
    throw Object.assign(err, { message: `Your session is only valid on ${link.home}. Sign in at ${origin}/ui/ to continue there.` })
  }
  if (token && sent['Paceline-Session'] === sessionStorage.getItem('session')) sessionStorage.removeItem('session') // a restart ends sessions
  if (JSON.stringify(sent) !== JSON.stringify(credentials(origin))) return ask(origin, path, options)
  lock(signedIn() ? `You have been signed out. ${sentence(err.detail)}.` : 'This cluster requires a token.')
  throw err
}

function lock(why) {
  sessionStorage.removeItem('session')
  token = null
  link.locked ||= why
  link.at = 0
  hangUp()
}

/** Returns the answer of the first node that has one. A write goes to one node only: it may have been applied. */
export async function call(path, options = {}) {
  let res, failure
  for (const origin of origins.slice(0, (options.method ?? 'GET') === 'GET' ? 3 : 1)) {
    try {
      res = await ask(origin, path, options)
      if (res.status !== 503) break
    } catch (err) {
      failure ??= err
    }
  }
  if (!res) throw failure
  return res
}

/** Reads a resource. */
export async function get(path, headers = {}) {
  const res = await call(path, { headers })
  if (!res.ok) throw await problem(res)
  return res.json()
}

/** Reads all pages of a listing, and returns its items. */
export async function getAll(path) {
  const items = []
  for (let cursor = ''; ;) {
    const page = await get(path + (cursor && `${path.includes('?') ? '&' : '?'}cursor=${encodeURIComponent(cursor)}`))
    items.push(...page.items ?? [])
    cursor = page.next
    if (!cursor) return items
  }
}

/** Signs in with a token. What this tab stores of it is of no use without the cookie. */
export async function login(secret) {
  try {
    if (/[^ -~]/.test(secret)) throw Object.assign(new Error(), { detail: 'the token contains invalid characters; copy it again' })
    const res = await fetch('/v1/session', { method: 'POST', headers: { Authorization: 'Bearer ' + secret }, signal: AbortSignal.timeout(15_000) })
    if (!res.ok) throw await problem(res)
    sessionStorage.setItem('session', (await res.json()).session)
    token = secure ? { secret, until: Date.now() + SESSION } : null
    link.locked = link.problem = ''
    link.hasLeft = false
  } catch (err) {
    link.locked = sentence(err.detail ?? 'this node is not responding; try again, or open the UI on another node') + '.'
  }
}

/** Ends the session. If the node does not hear of it, the cookie is still useless without the half that is dropped here. */
export function logout() {
  ask(location.origin, '/v1/session', { method: 'DELETE', keepalive: true }).catch(() => {})
  link.hasLeft = true
  lock('You have been signed out.')
}

export const newKey = () => crypto.getRandomValues(new Uint32Array(4)).join('-')

/** Changes something. The body is sent as JSON, unless it is a Blob. The error has the node's words, status and field errors; no status if there was no answer. */
export async function send(method, path, body, headers) {
  const res = await call(path, { method, body: body instanceof Blob ? body : JSON.stringify(body), headers: { 'Content-Type': 'application/json', 'Idempotency-Key': newKey(), ...headers } })
  if (!res.ok) throw await problem(res)
  return res.json().catch(() => null)
}

/** Follows the state for ever, at any node. A hidden tab hangs up: a browser has only six connections to a node for all its tabs. */
export async function follow(onUpdate) {
  document.addEventListener('visibilitychange', () => { if (document.hidden) hangUp(); else link.woke = now() })
  for (let id = '', failures = 0; ; await sleep(Math.min(100 * failures, 1000))) {
    while (document.hidden || link.locked) await sleep(100)
    let stale = 0
    try {
      for await (const message of messages(link.at ? id : '')) {
        const update = JSON.parse(message.data)
        setClock(Date.parse(update.now))
        Object.assign(link, { node: message.node, index: update.index, at: now(), staleMs: update.staleMs, problem: '' })
        onUpdate(update)
        id = message.id
        failures = 0
        if (update.staleMs > SILENCE && ++stale > 2) break // another node may hear a leader
      }
    } catch (err) {
      if (err.status) link.problem = err.message
    }
    failures++
    if (!document.hidden && !link.locked) origins.push(origins.shift())
  }
}

/** Yields the messages of one node's stream until it ends or falls silent. */
async function* messages(id) {
  const stop = new AbortController()
  hangUp = () => stop.abort()
  const inTime = promise => {
    const timer = setTimeout(hangUp, SILENCE)
    return promise.finally(() => clearTimeout(timer))
  }
  try {
    const res = await inTime(ask(origins[0], '/v1/state', { signal: stop.signal, headers: { Accept: 'text/event-stream', ...(id && { 'Last-Event-ID': id }) } }))
    if (!res.ok) throw await inTime(problem(res))
    const reader = res.body.pipeThrough(new TextDecoderStream()).getReader(), node = res.headers.get('Paceline-Served-By')
    for (let text = ''; ;) {
      const { value, done } = await inTime(reader.read())
      if (done || stop.signal.aborted) return
      const parts = (text + value).split('\n\n')
      text = parts.pop()
      for (const part of parts) yield { node, id: field(part, 'id'), data: field(part, 'data') }
    }
  } finally {
    stop.abort()
  }
}

const field = (part, name) => part.split('\n').find(l => l.startsWith(name + ': '))?.slice(name.length + 2)

/** The error that an answer stands for. */
export async function problem(res) {
  const { detail = `the node returned HTTP ${res.status}`, hint, errors = [] } = await res.json().catch(() => ({}))
  return Object.assign(new Error(res.status === 403 && hint ? `${detail}: ${hint}` : detail), { status: res.status, detail, hint, errors })
}
