// Are requests answered? If not: whose, where, and why. /ui/traffic/NAME is the same for one service.
import { chart, room, timeAxis, timeScale } from '../chart.js'
import { h } from '../dom.js'
import { findingList, findingsAbout } from '../findings.js'
import { memo } from '../memo.js'
import { known, param, setParams, table } from '../parts.js'
import { deployLink } from '../sample.js'
import { read, state } from '../store.js'
import { firstSteps, instanceLink, outdated, paged, strength, verdict } from '../traffic/common.js'
import { ejectedOf, ejections, failures, judgeTraffic } from '../traffic/failures.js'
import { ms, num } from '../words.js'

export const traffic = name => ({ title: name ? `Traffic · ${name}` : 'Traffic', body: body(name) })

function body(name) {
  const services = state.groups.filter(g => g.service).map(g => g.name), back = h('a', { href: '/ui/traffic' }, 'All traffic')
  if (name && !services.includes(name)) return [h('h1', null, `Service ${name} not found`), h('p', null, back)]
  if (services.length === 0) {
    return [h('h1', null, 'No services yet'),
      firstSteps([deployLink(), ', or create a group with a route from a terminal:'],
        'paceline group create web --template web --min 2 --max 6 --route')]
  }
  const reading = read('/v1/traffic/details' + (name && '?group=' + name))
  const found = findingsAbout(state, ['group'], name).filter(f => f.code?.startsWith('requests_'))
  return known(reading, d => [
    name && h('p', { class: 'trail' }, back, ' · ', h('a', { href: '/ui/groups/' + name }, `Group ${name}`), ' · ',
      h('a', { href: '/ui/access-log/' + name }, 'Access log')),
    outdated(reading),
    verdict({ ...judgeTraffic(d, name), ...found.length > 0 && { level: found[0].level } }, facts(d)),
    findingList(found),
    name ? ofService(d, name) : matrix(d, services),
    h('div', { key: 'trouble', class: 'halves' }, failures(d), ejections(d)),
    overTime(d),
  ])
}

function facts(d) {
  const step = d.steps.at(-1)
  return [
    ['Requests/s', num(step?.requests), step?.errors > 0 && `${num(step.errors)} failing`],
    ['p50 latency', ms(step?.p50Ms)], ['p99 latency', ms(step?.p99Ms)], ['Ejected instances', num(ejectedOf(d).length)],
  ]
}

// Where requests arrive: services × nodes, or the nodes and instances of one service.

const IDLE = { requests: 0, errors: 0 }
const HEADS = ['#Requests/s', '#Errors/s', '#p50', '#p99']
const ROOMY = 10 // with more nodes, cells have no numbers

/** A node that reports has had no requests for a service that it does not name. Of another node nothing is known. */
const flowAt = (d, node, group) => d.nodes[node] && (Object.hasOwn(d.nodes[node], group) ? d.nodes[node][group] : IDLE)

const figures = f => [h('td', { class: 'n' }, num(f?.requests)), h('td', { class: f?.errors ? 'n failing' : 'n none' }, num(f?.errors)),
  h('td', { class: 'n' }, ms(f?.p50Ms)), h('td', { class: 'n' }, ms(f?.p99Ms))]

/** Long names of nodes differ at one of their ends. */
const brief = name => name.length > 15 ? `${name.slice(0, 7)}…${name.slice(-7)}` : name

function cell(f, node, max, isDense) {
  if (!f) return h('td', { class: 'at silent', title: `${node} is not reporting` }, '–')
  return h('td', { class: `at g${strength(f.requests, max)}${f.errors ? ' fails' : ''}`, title: `${node}: ${f.requests} requests/s, ${f.errors} errors/s` },
    isDense ? f.errors > 0 && '×' : [num(f.requests), f.errors > 0 && h('small', null, ` · ${num(f.errors)} failing`)])
}

function matrix(d, services) {
  const nodes = state.nodes.map(n => n.name), isDense = nodes.length > ROOMY, q = param('q'), onlyFailing = Boolean(param('failing'))
  const found = services.filter(name => name.includes(q.toLowerCase()) && (!onlyFailing || d.groups[name]?.errors > 0))
  const row = name => {
    const flows = nodes.map(node => flowAt(d, node, name)), max = Math.max(...flows.map(f => f?.requests ?? 0))
    return h('tr', { key: name }, h('th', { scope: 'row' }, h('a', { href: '/ui/traffic/' + name, title: name }, name)),
      figures(d.groups[name] ?? (d.steps.length ? IDLE : null)), flows.map((f, i) => cell(f, nodes[i], max, isDense)))
  }
  return h('section', { key: 'matrix', class: isDense ? 'matrix dense' : 'matrix' },
    h('div', { class: 'lead' }, h('h2', null, 'Services ', h('small', null, 'by ingress node')), h('div', { class: 'acts' },
      h('input', {
        type: 'search', 'aria-label': 'Filter services', placeholder: 'Filter services', value: q, oninput: e => setParams({ q: e.target.value, services: '' }),
      }),
      h('button', { class: 'act', 'aria-pressed': String(onlyFailing), onclick: () => setParams({ failing: onlyFailing ? '' : '1' }) }, 'Failing only'),
      h('a', { class: 'act', href: '/ui/access-log' }, 'Access log'))),
    found.length ? paged('services', found, 15, page => table('Services by node', ['Service', ...HEADS, ...nodes.map(brief)], page.map(row)))
      : h('p', { class: 'none' }, 'No matching services.'))
}

function ofService(d, name) {
  const flows = state.traffic.now?.instances
  const instances = state.instances.filter(i => i.group === name && ['running', 'draining'].includes(i.state))
  const node = n => h('tr', { key: n.name }, h('th', { scope: 'row', class: 'prose' }, n.name), figures(flowAt(d, n.name, name)))
  const instance = i => h('tr', { key: i.id }, h('th', { scope: 'row' }, instanceLink(i.id), h('small', null, ` on ${i.node}`)),
    figures(flows && (flows[i.id] ?? IDLE)))
  return h('div', { key: 'service', class: 'halves' },
    h('section', null, h('h2', null, 'By ingress node'), paged('nodes', state.nodes, 10, page => table('Nodes', ['Node', ...HEADS], page.map(node)))),
    h('section', null, h('h2', null, 'By instance'), instances.length
      ? paged('instances', instances, 10, page => table('Instances', ['Instance', '#Responses/s', '#5xx/s', '#p50', '#p99'], page.map(instance)))
      : h('p', { class: 'none' }, 'No running instances.')))
}

// Requests over time, and below them the histogram of each step as a column of heat.

const HEIGHT = 168

/** One path for each strength, in units of steps and buckets: thousands of cells are six elements. */
const heatOf = memo(d => {
  const cells = d.steps.flatMap(({ at, latency = [] }) => latency.flatMap((bucket, i) =>
    i % 2 || bucket === 0 ? [] : { x: (at - d.steps[0].at) / d.stepMs, bucket, n: latency[i + 1] })) // bucket 0 has what the proxy refused itself
  if (cells.length === 0) return null
  const buckets = cells.map(c => c.bucket), max = Math.max(...cells.map(c => c.n))
  const low = Math.min(...buckets) - 1, high = Math.min(d.boundsMs.length - 1, Math.max(low + 16, ...buckets))
  const levels = Map.groupBy(cells, c => Math.ceil(6 * Math.sqrt(c.n / max))) // the root keeps a thin tail in sight
  return { low, high, paths: [...levels].map(([level, list]) => ({ level, d: list.map(c => `M${c.x} ${high - c.bucket}h-1v1h1z`).join('') })) }
})

function latency(d, scale) {
  const { low, high, paths } = heatOf(d), last = d.steps.at(-1), row = HEIGHT / (high - low)
  const left = scale.x(scale.from), start = scale.x(d.steps[0].at), wide = scale.x(scale.from + d.stepMs) - left
  const y = v => 6 + HEIGHT * Math.log(d.boundsMs[high] / v) / Math.log(d.boundsMs[high] / d.boundsMs[low])
  const ticks = [0.1, 1, 10, 100, 1e3, 1e4, 1e5].filter(v => v >= d.boundsMs[low] && v <= d.boundsMs[high])
  const label = `Latency: p50 ${ms(last.p50Ms)}, p99 ${ms(last.p99Ms)}`
  return h('figure', { class: 'chart', key: 'latency', id: 'latency' },
    h('figcaption', null, h('b', null, 'Latency'), h('span', null, 'stronger color = more requests')),
    h('svg', { width: scale.width, height: HEIGHT + 12, role: 'img', 'aria-label': label },
      ticks.map(v => h('g', { class: 'axis' }, h('line', { x1: left, x2: scale.end, y1: y(v), y2: y(v) }),
        h('text', { x: left - 3, y: y(v) + 4 }, v < 1000 ? `${num(v)} ms` : `${v / 1000} s`))),
      h('svg', { x: left, y: 6, width: scale.end - left, height: HEIGHT }, h('g', { transform: `translate(${start - left}) scale(${wide} ${row})` },
        paths.map(p => h('path', { class: 'glow g' + p.level, d: p.d }))))))
}

function overTime(d) {
  const at = d.steps.map(s => s.at), scale = timeScale(room(), { since: at[0] })
  const lines = [
    { name: 'total', at, values: d.steps.map(s => s.requests), class: 'main' },
    { name: 'errors', at, values: d.steps.map(s => s.errors), class: 'bad', quiet: true },
  ]
  return h('section', { key: 'time' }, h('h2', null, 'Last 15 minutes'),
    chart({ title: 'Requests/s', scale, lines }), heatOf(d) && latency(d, scale), timeAxis(scale))
}
