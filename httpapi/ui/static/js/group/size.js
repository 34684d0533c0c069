// A group's first tab. If the group scales, it leads with how large it is and why: each moment
// of the charts can be chosen, also one in which nothing changed. Otherwise it leads with the instances.
import { h } from '../dom.js'
import { chart, gaps, room, timeAxis, timeScale } from '../chart.js'
import { instanceCells, instanceUsage } from '../fleet/usage.js'
import { instancesOf, tally, wanted } from '../judge.js'
import { memo } from '../memo.js'
import { known, param, setParams } from '../parts.js'
import { describeRole, roleOf } from '../sets.js'
import { read, state } from '../store.js'
import { story, telling } from '../story.js'
import { ago, ms, now, num, stamp } from '../words.js'
import { why } from '../why.js'
import { failureOf } from './failure.js'
import { modeOf } from './policies.js'
import { changesOf, chosenRange, historyOf, rangeButtons } from './ranges.js'
import { showsFailure } from './rollout.js'
import { hrefOf, instanceLink, itemsOf, living, lookOf, pagedTable, pathOf, versionName } from './shared.js'
import { verdict } from './verdict.js'

const SIZE_HEIGHT = 148
const LONGEST_STEP = 15_000 // between two counts of healthy instances, while the node runs

let hover = null
const oldestFirst = memo(items => items.toReversed())
const told = memo(items => telling(items).slice(0, 12))

const scales = g => g.minSize < g.maxSize
const whyOf = g => read(pathOf(g, 'why?verdict=true')).value

export function size(g, draw) {
  const at = Number(param('at')) || null, range = chosenRange(at)
  const decisions = decisionsOf(g, range), chosen = at && inForce(decisions, at)
  const graphs = h('section', { class: 'charts', 'aria-label': 'Charts' }, rangeButtons(range), charts(g, range, decisions, chosen, at, draw))
  const list = h('section', { key: 'instances' }, h('h2', null, 'Instances'), instances(g))
  return [
    tally(g, state).healthy < wanted(g) && !showsFailure(g) && failureOf(g, g),
    verdict(whyOf(g)?.verdict),
    explains(g, at) ? [h('div', { key: 'why', class: 'split' }, graphs, reasons(g, at, chosen)), list]
      : [list, h('div', { key: 'charts' }, h('h2', null, 'History'), graphs)],
    h('section', { key: 'story' }, h('h2', null, 'Recent activity'), known(read(pathOf(g, 'activities')), ({ items }) => story(told(items), false))),
  ]
}

/** The recent decisions, the earlier ones of the range that changed the size, and changes by hand that no decision records; oldest first. */
function decisionsOf(g, range) {
  const recent = oldestFirst(itemsOf(g, 'decisions?limit=200', { every: 5000 }) ?? [])
  const changes = oldestFirst(changesOf(g, range).value?.items ?? [])
  const recorded = [...changes.filter(d => !(d.id >= recent[0]?.id)), ...recent]
  const isRecorded = a => recorded.some(d => d.from === a.from && d.to === a.to && Math.abs(Date.parse(d.at) - Date.parse(a.at)) < 15_000)
  const byHand = (itemsOf(g, 'activities') ?? []).filter(a => a.type === 'scaled' && !a.policy)
    .map(({ id, at, from = 0, to = 0, cause }) => ({ id: 'a' + id, at, from, to, reason: cause })).filter(a => !isRecorded(a))
  return [...recorded, ...byHand.toReversed()].sort((a, b) => Date.parse(a.at) - Date.parse(b.at))
}

/** A link to a moment asks for the why also of a group whose size is fixed now. */
const explains = (g, at) => scales(g) || Boolean(at)

function reasons(g, at, chosen) {
  const present = whyOf(g)
  return h('aside', { 'aria-live': at ? 'polite' : 'off' },
    known(read(pathOf(g, 'activities?type=scaled')), ({ items }) => why(g, at, lastChange(items, at), at ? chosen : present)))
}

/** The decision that stands for a moment. A click a little before a change means that change. */
const inForce = (decisions, at) => decisions.findLast(d => d.from !== d.to && Math.abs(Date.parse(d.at) - at) < 2500)
  ?? decisions.findLast(d => Date.parse(d.at) <= at)
/** The change that gave the group its size at that moment. */
const lastChange = (changes, at) => changes.find(a => !at || Date.parse(a.at) <= at + 2500)

const pick = at => setParams({ at })

/** A group's rollouts as marks of a chart. The first one only began the group. */
const deploysOf = g => (itemsOf(g, 'rollouts', { every: 10_000 }) ?? []).filter(r => r.from).map(r => ({
  at: Date.parse(r.startedAt), label: versionName(r.to, g), title: `Rollout ${r.id} of ${versionName(r.to, g)}, ${stamp(r.startedAt)}: ${r.state.replace('_', ' ')}`,
}))

function charts(g, range, decisions, chosen, at, draw) {
  const wide = room()
  const policies = (itemsOf(g, 'policies') ?? []).filter(p => p.metric && modeOf(p) !== 'off')
  const history = (policies.length > 0 || range.isLong) && historyOf(g, range), series = history.value ?? {}
  const since = Math.min(Date.parse(g.createdAt), series.time?.[0] ?? Infinity) // an imported history is older than its group
  const scale = timeScale(wide > 850 && explains(g, at) ? wide - 352 : wide, { since, margin: 56, span: range.span })
  const times = decisions.map(d => Math.max(scale.from, Date.parse(d.at)))
  const traffic = state.traffic, mine = traffic.groups[g.name]
  const changes = decisions.filter(d => d.from !== d.to)
  const deploys = deploysOf(g), all = { scale, hover: hover ?? at, marks: deploys.map(d => ({ ...d, label: '' })) }
  const recorded = (column, name, cls) => ({ name, at: series.time ?? [], values: series[column] ?? [], class: cls })
  const of = (key, name, cls) => ({ name, at: traffic.at, values: mine?.[key] ?? [], class: cls })
  const firstKnown = Math.min(now(), ...times, Date.parse(itemsOf(g, 'activities')?.at(-1)?.at) || Infinity)
  const start = Math.max(scale.from, firstKnown), sizes = [decisions[0]?.from ?? g.desired, ...decisions.map(d => d.to), g.desired]
  const size = { name: 'desired', at: [start, ...times, now()], values: sizes, class: 'main', step: true }
  const healthy = range.isLong ? recorded('size(serving)', 'fewest healthy', 'area') : of('healthy', 'healthy', 'area')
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
  chart({ ...all, title: 'Group size', height: SIZE_HEIGHT, marks: deploys,
    below: !range.isLong && gaps(healthy, { scale, height: SIZE_HEIGHT, since: Date.parse(g.createdAt), longerThan: LONGEST_STEP }),
    top: Math.max(g.maxSize, ...size.values.filter((_, k) => size.at[k + 1] > scale.from), ...healthy.values.filter((_, k) => healthy.at[k] >= scale.from)),
    lines: [{ ...healthy, step: true, fill: true }, size],
    rules: g.minSize === g.maxSize ? [{ value: g.maxSize, label: `${g.everyNode ? 'nodes' : 'fixed'} ${g.maxSize}` }]
      : [{ value: g.maxSize, label: `max ${g.maxSize}` }, { value: g.minSize, label: `min ${g.minSize}` }],
    extra: y => changes.filter(d => Date.parse(d.at) > scale.from).map(d => marker(d, scale.x(Date.parse(d.at)), y(d.to), at && d === chosen)) }),
  [...new Set(policies.map(p => p.metric))].map(metric => chart({ ...all, title: metric,
    lines: [recorded(`mean(${metric})`, 'mean', 'main')],
    rules: policies.filter(p => p.metric === metric).map(p => ({ value: p.target ?? p.threshold, label: p.name }))
      .filter((r, k, all) => all.findIndex(o => o.value === r.value) === k) })),
  range.isLong && [
    series.requests && chart({ ...all, title: 'Requests/s', lines: [recorded('requests', 'total', 'main')] }),
    series['mean(responseTime)'] && chart({ ...all, title: 'Response time', unit: ms, lines: [recorded('mean(responseTime)', 'mean', 'main')] }),
  ],
  g.service && !range.isLong && [
    chart({ ...all, title: 'Requests/s', lines: [of('requests', '', 'main'), { ...of('errors', 'errors', 'bad'), quiet: true }] }),
    chart({ ...all, title: 'Latency', unit: ms, lines: [of('p50Ms', 'p50', 'main'), of('p99Ms', 'p99', 'soft')] }),
  ],
  timeAxis(scale),
  range.isLong && (history.status === 404 ? h('p', { class: 'none' }, 'No load was recorded in this range. It is recorded while the group has a ',
    h('a', { href: hrefOf(g, 'policies') }, 'policy'), '; one in shadow mode is enough.') : known(history, () => null)))
}

function marker(d, x, y, chosen) {
  const up = d.to > d.from ? -1 : 1
  return h('path', { key: d.id, class: 'change' + (chosen ? ' chosen' : ''), d: `M${x} ${y + 8 * up}l5 ${-9 * up}h-10z` }, h('title', null, d.reason))
}

const { compare } = new Intl.Collator('en', { numeric: true })
const byNode = memo(instances => [...Map.groupBy(living(instances), i => i.node)].sort(([a], [b]) => compare(a, b)).flatMap(([, list]) => list))

function stateOf(i, g) {
  const role = roleOf(g, state)
  if (lookOf(i) === 'healthy' && role) return [i.health, h('small', null, ' ', describeRole(role))]
  if (lookOf(i) === 'healthy' && i.traffic) return [i.health, h('small', null, ` ${i.traffic === 'passing' ? 'passes' : 'fails'} its traffic check`)]
  if (lookOf(i) !== 'doubt') return i.state === 'running' ? i.health : i.state
  return [h('span', { class: 'short' }, 'unknown'), h('small', null, ` ${i.node} is not responding`)]
}

function instances(g) {
  const mine = byNode(instancesOf(state, g.name))
  if (mine.length === 0) return h('p', { class: 'none' }, g.desired ? 'No instances are running yet.' : 'No instances: the desired size is 0.')
  const usage = instanceUsage({ group: g.name })
  return pagedTable('Instances', ['Instance', 'Node', 'Version', 'State', '#CPU', '#Memory', '#Time in state', '#Requests/s', '#p50', '#p99'], mine, i => {
    const traffic = state.traffic.now?.instances?.[i.id]
    return h('tr', { key: i.id }, h('th', { scope: 'row' }, instanceLink(i)),
      h('td', null, i.node, h('small', null, i.zone && ` zone ${i.zone}`)), h('td', null, versionName(i, g)),
      h('td', null, stateOf(i, g)), instanceCells([usage.get(i.id)]),
      [lookOf(i) === 'doubt' ? '–' : ago(i.since), num(traffic?.requests), ms(traffic?.p50Ms), ms(traffic?.p99Ms)].map(text => h('td', { class: 'n' }, text)))
  })
}
