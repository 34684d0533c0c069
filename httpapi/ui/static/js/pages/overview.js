// Is everything fine? If not: what, and why. Then the services, what production
// lacks, and what happened. On a phone, nothing may push the services off the first screen.
import { h } from '../dom.js'
import { age, isLate, isUnsure } from '../bar.js'
import { chart, heat, room, timeAxis, timeScale } from '../chart.js'
import { storesDurableKeys, totalKeys } from '../durable/counts.js'
import { electionMarks, eventLines, freshElection, moveLines } from '../failover.js'
import { findingList } from '../findings.js'
import { gapList } from '../gaps.js'
import { health } from '../health.js'
import { judge } from '../judge.js'
import { lineup } from '../lineup.js'
import { memo } from '../memo.js'
import { move } from '../motion.js'
import { isPhone } from '../parts.js'
import { deployLink, isOutage } from '../sample.js'
import { sampleTraffic } from '../sampletraffic.js'
import { state } from '../store.js'
import { endings, story, telling } from '../story.js'
import { ago, count, now, num } from '../words.js'

const HEAT = 8 // rows of latencies
const RECENT = 8 // lines of what happened
const KEPT = 3 // of them for events of nodes, and for moves: the activities of many groups would hide their cause
const KEPT_FOR = 15 * 60_000
const LATE_STATUS = 6000 // two reads of the status are missing

export function overview() {
  return {
    title: '', after: move,
    body: [
      verdict(isUnsure() ? unknown() : judge(state)), state.groups.length === 0 && !isOutage() && first(),
      lineup(state), gapList(state.summary.gaps), isPhone() && facts(),
      h('div', { key: 'halves', class: 'halves' }, traffic(), recent()),
    ],
  }
}

const unknown = () => ({ level: 'watch', title: 'Cluster status is unknown', detail: `Last known status: ${judge(state).title}`, found: [] })

/** What to do on a cluster that runs nothing yet. */
const first = () => h('section', { class: 'first' },
  h('p', null, deployLink(), ', or deploy the sample from a terminal:'),
  h('pre', { tabindex: 0, 'aria-label': 'Commands' },
    'paceline deploy web --command @sample --route --min 2'),
  h('p', null, 'To deploy your own program, give its path instead of ', h('code', null, '--command @sample'), '. ',
    h('code', null, 'paceline new cart'), ' writes a service with ', h('a', { href: '/ui/manual/durable-keys' }, 'durable keys'), '.'))

function verdict({ level, title, detail, href, said, found }) {
  return h('section', { class: 'verdict ' + level + (delay() > 0 ? ' late' : '') },
    h('h1', { 'aria-live': 'polite' }, href ? h('a', { href }, title) : title),
    detail && h('p', null, detail),
    findingList(found, said, isPhone()),
    h('div', { key: 'acts', class: 'acts overview-acts' }, sampleTraffic(state.groups), deployLink({ key: 'deploy', class: 'act deploy-link' })),
    !isPhone() && facts())
}

/** The age of the rows or of the status, whichever is late; 0 if neither is. */
function delay() {
  const statusAge = now() - state.statusAt
  return Math.max(isLate() ? age() : 0, statusAge > LATE_STATUS ? statusAge : 0)
}

function facts() {
  const { cluster: { leader, term, quorum }, traffic: { now: step }, groups, keyspaces, summary: { sessions } } = state
  const rate = step?.requests, instances = health(groups, state), election = freshElection(leader)
  return h('dl', { class: 'facts' },
    fact('Leader', leader || 'none', election ? h('span', { class: 'news' }, `elected ${ago(Math.min(Date.parse(election.at), now() - 2000))} ago`) : `term ${num(term)}`),
    fact('Healthy voters', quorum.healthy, `of ${quorum.voters}, can lose ${Math.max(0, quorum.canLose)}`),
    fact('Healthy instances', num(instances.healthy), instances.detail),
    keyspaces.some(storesDurableKeys) && fact('Durable keys', totalKeys()),
    fact('Shards', num(keyspaces.reduce((n, k) => n + k.shards, 0)), keyspaces.length > 0 && `in ${count(keyspaces.length, 'keyspace')}`),
    fact('Sticky sessions', num(sessions?.sticky), sessions?.orphaned > 0 && `${num(sessions.orphaned)} orphaned`),
    fact('Requests/s', num(rate), rate > 0 && `${step.errors === 0 ? 'none' : num(step.errors)} failing`),
    fact('Last update', delay() > 0 ? h('span', { class: 'short' }, `${ago(now() - delay())} ago`) : 'now'))
}

const fact = (name, value, more) => h('div', { key: name }, h('dt', null, name), h('dd', null, value, ' ', h('small', null, more)))

/** All groups together; a time at which no group is known stays a gap. */
function sum(groups, key) {
  const total = state.traffic.at.map(() => null)
  for (const g of Object.values(groups)) g[key].forEach((v, i) => { if (v != null) total[i] += v })
  return total
}

const totals = memo(groups => ({ requests: sum(groups, 'requests'), errors: sum(groups, 'errors') }))
const volume = memo(g => g.requests.reduce((n, v) => n + v, 0))
const told = memo(telling)
const newest = (list, n = RECENT) => list.toSorted((a, b) => Date.parse(b.at) - Date.parse(a.at)).slice(0, n)
const ended = memo(rollouts => newest(endings(rollouts)))

function traffic() {
  const { at, groups } = state.traffic
  const wide = room(), scale = timeScale(wide > 900 ? (wide - 48) / 2 : wide, { since: at[0] })
  const { requests, errors } = totals(groups)
  const services = state.groups.filter(g => g.service && groups[g.name]).map(g => g.name)
  const busiest = services.toSorted((a, b) => volume(groups[b]) - volume(groups[a])).slice(0, HEAT).sort()
  return h('section', null, h('h2', null, 'Traffic'),
    chart({ title: 'Requests/s', scale, height: 132, marks: electionMarks(scale),
      lines: [{ name: 'total', at, values: requests, class: 'main' }, { name: 'errors', at, values: errors, class: 'bad', quiet: true }] }),
    heat({ title: 'p99 latency' + (services.length > HEAT ? ` (${HEAT} busiest services)` : ''), scale, at,
      rows: busiest.map(name => ({ name, values: groups[name].p99Ms })) }),
    timeAxis(scale))
}

function recent() {
  const events = newest(eventLines()), moves = moveLines()
  const kept = [...events.slice(0, KEPT), ...moves.slice(0, KEPT)].filter(line => now() - Date.parse(line.at) < KEPT_FOR)
  const others = [...events, ...moves, ...ended(state.ended), ...told(state.activities)].filter(line => !kept.includes(line))

  return h('section', null, h('h2', null, 'Recent activity'), story(newest([...kept, ...newest(others, RECENT - kept.length)])),
    h('p', null, h('a', { href: '/ui/events' }, 'All events')))
}
