// The state of the whole page: what the nodes told last. Pages read it and
// never write it.
import { call, follow, get, learn, list } from './net.js'
import { now } from './words.js'

export const state = {
  ready: false,
  cluster: null, nodes: [], groups: [], instances: [], keyspaces: [],
  rollouts: [],                          // at least the newest of each group
  problems: [],                          // what the nodes say is wrong
  elections: [],                         // the last changes of leader, as events
  activities: [],                        // of all groups, newest first
  decisions: {}, policies: {}, past: {}, why: {}, series: {}, // by group, for the groups that are looked at
  traffic: { at: [], groups: {}, now: null, missing: [] }, // by group and step; now is the last step
  events: [],                            // since the page was opened, newest first
}

const HOUR = 3600_000
let changed = () => {}
let watched = ''

/** Begins to follow the cluster; onChange is called after each news. */
export function start(onChange) {
  let frame = 0
  changed = () => { frame ||= requestAnimationFrame(() => { frame = 0; onChange() }) }
  repeat(2000, readStatus)
  repeat(2500, readTraffic)
  repeat(15_000, readResources) // events say when; this is for what they might miss
  repeat(5000, readWatched)
  follow(event => {
    state.events = [event, ...state.events].slice(0, 500)
    soon()
  })
}

/** Names the group whose decisions are wanted too. */
export function watch(group) {
  if (watched === group) return
  watched = group
  readWatched().catch(() => {})
}

/** Reads the resources again, now. */
export function refresh() {
  for (const r of readings.values()) r.due = 0
  return Promise.all([readStatus(), readResources(), readWatched()])
}

/** Whether the caller may use a route of the API, named by its operationId, for a group or keyspace. */
export const may = (route, name) => true

const readings = new Map()

/** What a path of the API said last, as { value, problem, at }. It is read again for as long as a page asks for it. */
export function read(path, { every = 3000, load = get } = {}) {
  if (!readings.has(path)) readings.set(path, { due: 0 })
  const r = readings.get(path)
  if (!r.busy && performance.now() >= r.due) {
    r.busy = true
    load(path).then(value => Object.assign(r, { value, problem: '', at: now() }), err => { r.problem = err.message })
      .then(() => { Object.assign(r, { busy: false, due: performance.now() + every }); changed() })
  }
  return r
}

async function repeat(ms, read) {
  for (;;) {
    await read().catch(() => {})
    changed()
    await new Promise(done => setTimeout(done, document.hidden ? 5 * ms : ms))
  }
}

// soon reads once for many events that come together.
let timer = 0
function soon() {
  timer ||= setTimeout(() => {
    timer = 0
    refresh().then(changed, () => {})
  }, 150)
}

async function readStatus() {
  const { cluster, problems } = await get('/v1/status')
  Object.assign(state, { cluster, problems })
  learn(cluster.members)
}

async function readResources() {
  const [nodes, groups, instances, keyspaces, rollouts, activities, elections] = await Promise.all([
    list('/v1/nodes'), list('/v1/groups'), list('/v1/instances'), list('/v1/keyspaces'), list('/v1/rollouts'),
    get('/v1/activities?limit=100'), get('/v1/events?type=leader&limit=20'),
  ])
  Object.assign(state, { nodes, groups, instances, keyspaces, rollouts, activities: activities.items, elections: elections.items, ready: true })
}

async function readWatched() {
  if (!watched) return
  const name = watched
  const read = what => get(`/v1/groups/${name}/${what}`)
  await Promise.allSettled([ // a node may be unable to tell the history
    read('policies').then(list => { state.policies[name] = list.items }),
    read('activities').then(list => { state.past[name] = list.items }),
    read('why').then(why => { state.why[name] = why }),
    read('decisions?limit=200').then(list => { state.decisions[name] = list.items.reverse() }),
    readSeries(name),
  ])
  changed()
}

/** Reads the last minutes of a group's metrics, as columns by their names. */
async function readSeries(name) {
  const res = await call(`/v1/groups/${name}/history?step=10s&since=${Date.now() - 16 * 60_000}`, { headers: { Accept: 'text/csv' } })
  if (!res.ok) return
  const [names, ...rows] = (await res.text()).trim().split('\n').map(line => line.split(','))
  const value = (text, k) => k === 0 ? Date.parse(text) : text === '' ? null : Number(text)
  state.series[name] = Object.fromEntries(names.map((column, k) => [column, rows.map(row => value(row[k], k))]))
}

const FIGURES = ['requests', 'errors', 'p50Ms', 'p99Ms', 'healthy']

/**
 * Adds the steps of traffic that are new. While a node does not answer, the last ones are asked for again: of a step that
 * is told twice, the telling with more requests knows more nodes.
 */
async function readTraffic() {
  const t = state.traffic
  const news = await get(`/v1/traffic?since=${Math.max(0, (t.at.at(-1) ?? 0) - (t.missing.length ? 60_000 : 0))}`)
  t.missing = news.missing
  if (news.at.length === 0) return
  const places = list => new Map(list.map((at, i) => [at, i]))
  const before = places(t.at), after = places(news.at)
  t.at = [...new Set([...t.at, ...news.at])].sort((a, b) => a - b).slice(-HOUR / news.stepMs)
  const groups = {}, now = { at: t.at.at(-1), requests: 0, errors: 0, groups: {}, nodes: news.nodes, instances: news.instances }
  for (const name of new Set([...Object.keys(t.groups), ...Object.keys(news.groups)])) {
    const old = t.groups[name], fresh = news.groups[name]
    const told = t.at.map(at => {
      const i = before.get(at), k = after.get(at)
      return k === undefined || old?.requests[i] > (fresh?.requests?.[k] ?? 0) ? [old, i] : [fresh, k]
    })
    groups[name] = Object.fromEntries(FIGURES.map(f => [f, told.map(([g, i]) => g?.[f]?.[i] ?? null)]))
    now.groups[name] = Object.fromEntries(FIGURES.map(f => [f, groups[name][f].at(-1)]))
    now.requests += now.groups[name].requests ?? 0
    now.errors += now.groups[name].errors ?? 0
  }
  Object.assign(t, { groups, now })
}
