// Talks to whichever node answers. The page comes from one node and outlives
// it: when that node dies, the next one is asked.

/** What is known of the connection; the bar shows it. */
export const link = {
  node: '', index: 0, at: 0, staleMs: 0,
  problem: '', // what the nodes said when they refused to answer
  locked: '',  // why a token is asked for; no node is asked again before there is one
}

let origins = [location.origin]
let current = 0
let token = '' // of whoever has signed in, for the other nodes; never stored

/** Tells the addresses of the nodes; the one that answers now stays first. */
export function learn(members) {
  const now = origins[current]
  const all = members.filter(m => m.api).map(m => `${location.protocol}//${m.api}`)
  if (!all.includes(location.origin)) return // the page came through a tunnel
  origins = [now, ...all.filter(o => o !== now)]
  current = 0
}

/** Asks the nodes in turn until one answers, and returns its answer. */
export async function call(path, options = {}) {
  if (link.locked) throw new Error(link.locked)
  const session = sessionStorage.getItem('session')
  const tries = options.method ? 1 : origins.length // a write may have been applied: its caller decides
  for (let n = 0; ; n++) {
    try {
      const res = await fetch(origins[current] + path, {
        ...options,
        headers: { Accept: 'application/json', ...credentials(origins[current], session), ...options.headers },
        signal: options.signal ?? AbortSignal.timeout(4000),
      })
      if (res.status === 503 && n + 1 < tries) throw new Error('not ready')
      note(res, session)
      return res
    } catch (err) {
      if (options.signal?.aborted) throw err
      current = (current + 1) % origins.length
      if (n + 1 >= tries) throw err
    }
  }
}

// The page's node has the other half of the session, in a cookie. The other nodes get the
// token, but never in plain text.
function credentials(origin, session) {
  if (origin === location.origin) return session && { 'Paceline-Session': session }
  return token && origin.startsWith('https:') && { Authorization: 'Bearer ' + token }
}

/** Reads a resource. */
export async function get(path) {
  const res = await call(path)
  if (!res.ok) throw await problem(res)
  return res.json()
}

/** Reads all pages of a listing, up to some thousand items. */
export async function list(path) {
  const items = []
  for (let cursor = ''; items.length < 5000;) {
    const page = await get(`${path}?limit=1000${cursor && '&cursor=' + cursor}`)
    items.push(...page.items)
    if (!(cursor = page.next)) break
  }
  return items
}

/** Signs in with a token. What this tab keeps of it is of no use without the cookie. */
export async function login(secret) {
  const res = await fetch('/v1/session', { method: 'POST', headers: { Authorization: 'Bearer ' + secret } })
  if (!res.ok) {
    link.locked = (await problem(res)).message
    return
  }
  sessionStorage.setItem('session', (await res.json()).session)
  token = secret
  link.locked = ''
}

/** Changes something; the error says what the node said. */
export async function send(method, path, body, headers) {
  const res = await call(path, {
    method, body: JSON.stringify(body),
    headers: { 'Content-Type': 'application/json', 'Idempotency-Key': crypto.randomUUID?.() ?? String(Math.random()), ...headers },
  })
  if (!res.ok) throw await problem(res)
  return res.status === 204 ? null : res.json()
}

/** Follows events for ever, at any node, from where the last one ended. */
export async function follow(onEvent) {
  for (let id = '', pause = 250; ;) {
    try {
      const stop = new AbortController()
      const res = await call('/v1/events', { signal: stop.signal, headers: { Accept: 'text/event-stream', ...(id && { 'Last-Event-ID': id }) } })
      const reader = res.body.pipeThrough(new TextDecoderStream()).getReader()
      for (let text = ''; ;) {
        const silent = setTimeout(() => stop.abort(), 30_000) // a node sends a sign of life every 15 s
        const { value, done } = await reader.read().finally(() => clearTimeout(silent))
        if (done) break
        pause = 250
        const parts = (text + value).split('\n\n')
        text = parts.pop()
        for (const part of parts) {
          id = field(part, 'id') ?? id
          const data = field(part, 'data')
          if (data) onEvent(JSON.parse(data))
        }
      }
    } catch { /* the next node goes on */ }
    await new Promise(done => setTimeout(done, pause = Math.min(pause * 2, 4000)))
  }
}

const field = (part, name) => part.split('\n').find(l => l.startsWith(name + ': '))?.slice(name.length + 2)

function note(res, session) {
  if (res.status === 401 && origins[current] === location.origin && session === sessionStorage.getItem('session')) {
    sessionStorage.removeItem('session')
    link.locked = session ? 'You are signed out.' : 'The nodes answer only to those who have a token.'
  }
  link.problem = ''
  link.at = Date.now()
  link.node = res.headers.get('Paceline-Served-By') ?? link.node
  link.staleMs = Number(res.headers.get('Paceline-Stale-Ms') ?? 0)
  link.index = Math.max(link.index, Number(res.headers.get('Paceline-Index') ?? 0))
}

async function problem(res) {
  const p = await res.json().catch(() => ({}))
  const text = p.detail ?? `The node answered ${res.status}.`
  if (res.status === 403) link.problem = [text, p.hint].filter(Boolean).join(': ')
  return new Error(text)
}
