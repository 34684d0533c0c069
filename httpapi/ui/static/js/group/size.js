// A group's first tab. If the group scales, it leads with how large it is and why: each moment
// of the charts can be chosen, also one in which nothing changed. Otherwise it leads with the instances.
import { h } from '../dom.js'
import { chart, room, timeAxis, timeScale } from '../chart.js'
import { instancesOf } from '../judge.js'
import { memo } from '../memo.js'
import { call } from '../net.js'
import { known, param, setParams } from '../parts.js'
import { read, state } from '../store.js'
import { story, telling } from '../story.js'
import { ago, ms, now, num } from '../words.js'
import { why } from '../why.js'
import { modeOf } from './policies.js'
import { instanceLink, itemsOf, living, lookOf, pagedTable, pathOf, versionName } from './shared.js'

let hover = null
const oldestFirst = memo(items => items.toReversed())
const told = memo(items => telling(items).slice(0, 12))

const scales = g => g.minSize < g.maxSize

export function size(g, draw) {
  const decisions = oldestFirst(itemsOf(g, 'decisions?limit=200', { every: 5000 }) ?? [])
  const at = Number(param('at')) || null
  const chosen = at && inForce(decisions, at)
  const graphs = h('section', { class: 'charts', 'aria-label': 'Last 15 minutes' }, charts(g, decisions, chosen, at, draw))
  const list = h('section', { key: 'instances' }, h('h2', null, 'Instances'), instances(g))
  return [
    explains(g, at) ? [h('div', { key: 'why', class: 'split' }, graphs, reasons(g, at, chosen)), list]
      : [list, h('div', { key: 'charts' }, h('h2', null, 'Last 15 minutes'), graphs)],
    h('section', { key: 'story' }, h('h2', null, 'Recent activity'), known(read(pathOf(g, 'activities')), ({ items }) => story(told(items), false))),
  ]
}

/** A link to a moment asks for the why also of a group whose size is fixed now. */
const explains = (g, at) => scales(g) || Boolean(at)

function reasons(g, at, chosen) {
  const present = read(pathOf(g, 'why')).value
  return h('aside', { 'aria-live': at ? 'polite' : 'off' },
    known(read(pathOf(g, 'activities?type=scaled')), ({ items }) => why(g, at, lastChange(items, at), at ? chosen : present)))
}

/** Reads the last minutes of a group's metrics, as columns by their names. */
async function loadSeries(path) {
  const res = await call(`${path}&since=${Math.round(now()) - 16 * 60_000}`, { headers: { Accept: 'text/csv' } })
  if (!res.ok) throw new Error(`The node returned HTTP ${res.status}.`)
  const [names, ...rows] = (await res.text()).trim().split('\n').map(line => line.split(','))
  const value = (text, k) => k === 0 ? Date.parse(text) : text === '' ? null : Number(text)
  return Object.fromEntries(names.map((column, k) => [column, rows.map(row => value(row[k], k))]))
}

/** The decision that stands for a moment. A click a little before a change means that change. */
const inForce = (decisions, at) => decisions.findLast(d => d.from !== d.to && Math.abs(Date.parse(d.at) - at) < 2500)
  ?? decisions.findLast(d => Date.parse(d.at) <= at)
/** The change that gave the group its size at that moment. */
const lastChange = (changes, at) => changes.find(a => !at || Date.parse(a.at) <= at + 2500)

const pick = at => setParams({ at })

function charts(g, decisions, chosen, at, draw) {
  const wide = room()
  const scale = timeScale(wide > 850 && explains(g, at) ? wide - 352 : wide, { since: Date.parse(g.createdAt), margin: 56 })
  const times = decisions.map(d => Math.max(scale.from, Date.parse(d.at)))
  const traffic = state.traffic, mine = traffic.groups[g.name]
  const changes = decisions.filter(d => d.from !== d.to)
  const policies = (itemsOf(g, 'policies') ?? []).filter(p => p.metric && modeOf(p) !== 'off')
  const series = policies.length > 0 && read(pathOf(g, 'history?step=10s'), { every: 5000, load: loadSeries }).value || {}
  const all = { scale, hover: hover ?? at }
  const of = (key, name, cls) => ({ name, at: traffic.at, values: mine?.[key] ?? [], class: cls })
  const size = { name: 'desired', at: [...times, now()], values: [...decisions.map(d => d.to), g.desired], class: 'main', step: true }
  const onkeydown = e => {
    if (e.key === 'Escape') pick(null)
    if (e.key !== 'ArrowLeft' && e.key !== 'ArrowRight') return
    e.preventDefault()
    const here = chosen && at ? Date.parse(chosen.at) : Infinity
    const next = e.key === 'ArrowLeft' ? changes.findLast(d => Date.parse(d.at) < here) : changes.find(d => Date.parse(d.at) > here)
    if (next || e.key === 'ArrowRight') pick(next && Date.parse(next.at))
  }
  const moment = e => scale.t(e.clientX - e.currentTarget.getBoundingClientRect().left)
  const picking = explains(g, at) && {
    tabindex: 0, role: 'group', 'aria-label': 'Charts. Use the left and right arrow keys to select a scaling event.', onkeydown,
    onclick: e => pick(Math.round(moment(e))),
  }
  return h('div', {
    class: 'stack', ...picking,
    onpointermove: e => { if (e.pointerType === 'mouse') { hover = moment(e); draw() } },
    onpointerleave: () => { hover = null; draw() },
  },
  chart({ ...all, title: 'Group size', height: 148, top: Math.max(g.maxSize, ...mine?.healthy.filter((_, k) => traffic.at[k] >= scale.from) ?? []),
    lines: [{ ...of('healthy', 'healthy', 'area'), step: true, fill: true }, size],
    rules: g.minSize === g.maxSize ? [{ value: g.maxSize, label: `${g.everyNode ? 'nodes' : 'fixed'} ${g.maxSize}` }]
      : [{ value: g.maxSize, label: `max ${g.maxSize}` }, { value: g.minSize, label: `min ${g.minSize}` }],
    extra: y => changes.filter(d => Date.parse(d.at) > scale.from).map(d => marker(d, scale.x(Date.parse(d.at)), y(d.to), at && d === chosen)) }),
  [...new Set(policies.map(p => p.metric))].map(metric => chart({ ...all, title: metric,
    lines: [{ at: series.time ?? [], values: series[`mean(${metric})`] ?? [], class: 'main' }],
    rules: policies.filter(p => p.metric === metric).map(p => ({ value: p.target ?? p.threshold, label: p.name }))
      .filter((r, k, all) => all.findIndex(o => o.value === r.value) === k) })),
  g.service && [
    chart({ ...all, title: 'Requests/s', lines: [of('requests', '', 'main'), { ...of('errors', 'errors', 'bad'), quiet: true }] }),
    chart({ ...all, title: 'Latency', unit: ms, lines: [of('p50Ms', 'p50', 'main'), of('p99Ms', 'p99', 'soft')] }),
  ],
  timeAxis(scale))
}

function marker(d, x, y, chosen) {
  const up = d.to > d.from ? -1 : 1
  return h('path', { key: d.id, class: 'change' + (chosen ? ' chosen' : ''), d: `M${x} ${y + 8 * up}l5 ${-9 * up}h-10z` }, h('title', null, d.reason))
}

const { compare } = new Intl.Collator('en', { numeric: true })
const byNode = memo(instances => [...Map.groupBy(living(instances), i => i.node)].sort(([a], [b]) => compare(a, b)).flatMap(([, list]) => list))

function stateOf(i) {
  if (lookOf(i) !== 'doubt') return i.state === 'running' ? i.health : i.state
  return [h('span', { class: 'short' }, 'unknown'), h('small', null, ` ${i.node} is not responding`)]
}

function instances(g) {
  const mine = byNode(instancesOf(state, g.name))
  if (mine.length === 0) return h('p', { class: 'none' }, g.desired ? 'No instances are running yet.' : 'No instances: the desired size is 0.')
  return pagedTable('Instances', ['Instance', 'Node', 'Version', 'State', '#Time in state', '#Requests/s', '#p50', '#p99'], mine, i => {
    const traffic = state.traffic.now?.instances?.[i.id]
    return h('tr', { key: i.id }, h('th', { scope: 'row' }, instanceLink(i)),
      h('td', null, i.node, h('small', null, i.zone && ` zone ${i.zone}`)), h('td', null, versionName(i, g)),
      h('td', null, stateOf(i)),
      [lookOf(i) === 'doubt' ? '–' : ago(i.since), num(traffic?.requests), ms(traffic?.p50Ms), ms(traffic?.p99Ms)].map(text => h('td', { class: 'n' }, text)))
  })
}
