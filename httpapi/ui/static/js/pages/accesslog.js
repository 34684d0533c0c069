// The requests to one service on all nodes, newest first. The nodes filter and page. Every text here was written by a client.
import { h } from '../dom.js'
import { choice, headline, pager, query, search } from '../fleet/controls.js'
import { memo } from '../memo.js'
import { go } from '../navigation.js'
import { get } from '../net.js'
import { known, param, table } from '../parts.js'
import { may, read, state } from '../store.js'
import { instanceLink } from '../traffic/common.js'
import { bytes, count, ms, names, stamp } from '../words.js'

/**
 * @typedef {{ name: string, service?: { accessLog?: boolean } }} Group
 * @typedef {{
 *   time: string, node: string, status: number, method: string, host?: string, path: string, client?: string, user?: string, userAgent?: string,
 *   durationMs: number, bytes?: number, instance?: string, shard?: number, reason?: string, skipped?: number,
 *   traceId?: string, turnId?: string,
 * }} Request
 */

const STATUSES = ['2xx', '3xx', '4xx', '5xx']

/** @param {string} name */
export function accessLog(name) {
  /** @type {Group[]} */
  const groups = state.groups
  const services = groups.filter(g => g.service)
  const g = name ? services.find(g => g.name === name) : services.find(g => may('list-access-log', g.name)) ?? services[0]

  const title = g ? `Access log of ${g.name}` : 'Access log'
  const back = h('p', { key: 'up', class: 'up' }, h('a', { href: '/ui/traffic' + (g ? '/' + g.name : '') }, 'Traffic'))
  if (!g) return { title, body: [back, headline('', name ? `Service ${name} not found` : 'No services yet', 'Each service has a log of its recent requests.')] }

  const isOff = g.service?.accessLog === false
  return {
    title,
    body: [
      back,
      headline('', title, isOff ? 'This service does not record new requests: accessLog is off in its settings.' : 'Recent requests on all nodes, newest first.'),
      h('div', { key: 'filters', class: 'acts filters' }, serviceChoice(services, g),
        choice('status', 'Status', 'All statuses', STATUSES), search('path', 'Path begins with'), search('client', 'Client address or range'), search('trace', 'Trace ID')),
      may('list-access-log', g.name) ? log(g) : h('p', { class: 'none' }, `The access log requires the operator role for ${g.name}, like its other logs.`),
    ],
  }
}

/**
 * @param {Group[]} services
 * @param {Group} chosen
 */
function serviceChoice(services, chosen) {
  const onchange = (/** @type {{ target: HTMLSelectElement }} */ e) => go(`/ui/access-log/${e.target.value}?${query('status', 'path', 'client', 'trace')}`)
  return h('select', { key: 'service', 'aria-label': 'Service', value: chosen.name, onchange },
    services.map(({ name }) => h('option', { key: name, value: name }, name)))
}

/** @param {Group} g */
function log(g) {
  const filter = query('status', 'path', 'client', 'trace', 'cursor')
  const reading = read(`/v1/groups/${g.name}/access-log?limit=100&${filter}`, { every: param('cursor') ? 60_000 : 3000, load })
  const missing = reading.value?.missing

  const view = (/** @type {{ items: Request[] }} */ { items }) => items.length > 0
    ? table('Requests', ['Time', 'Status', 'Request', 'Client', '#Duration', '#Size', 'Served by'], items.map(r => row(r)))
    : h('p', { class: 'none' }, filter ? ['No matching requests. ', h('a', { href: '/ui/access-log/' + g.name }, 'Show all')] : 'No requests have been recorded.')

  return [
    missing && h('p', { key: 'missing', class: 'short' }, `${names(missing)} did not respond, so the requests received there are missing.`),
    h('div', { key: 'requests' }, known(reading, view)),
    pager('cursor', reading.value?.next),
  ]
}

/**
 * Reads a page. A refusal says which filter is wrong.
 * @param {string} path
 */
const load = path => get(path).catch(err => {
  const [first] = err.errors ?? []
  throw first ? Object.assign(err, { message: `The filter ${first.field} ${first.message}.` }) : err
})

/** @param {number} status */
function statusStyle(status) {
  if (status >= 500) return 'failing'
  return status >= 400 || status === 0 ? 'short' : null
}

const row = memo((/** @type {Request} */ r) => h('tr', { key: r.node + r.time },
  h('td', { class: 'none' }, h('time', { datetime: r.time }, stamp(r.time))),
  h('td', { class: statusStyle(r.status) }, r.status || 'none'),
  h('td', { class: 'wraps wider' }, h('code', null, `${r.method} ${r.host ?? ''}${r.path}`),
    r.reason && h('small', null, r.reason),
    r.traceId && h('small', null, 'trace ', h('a', { href: `${location.pathname}?trace=${encodeURIComponent(r.traceId)}` }, r.traceId)),
    r.turnId && h('small', null, 'turn ' + r.turnId),
    r.skipped && h('small', null, `${count(r.skipped, 'earlier request was', 'earlier requests were')} not recorded`)),
  h('td', { class: 'wraps' }, r.client ?? '–', r.user && ` (${r.user})`, r.userAgent && h('small', { class: 'agent', title: r.userAgent }, r.userAgent)),
  h('td', { class: 'n' }, ms(r.durationMs)),
  h('td', { class: 'n' }, bytes(r.bytes ?? 0)),
  h('td', null, r.instance && [instanceLink(r.instance), ' '], h('small', null, r.shard !== undefined && `shard ${r.shard}, `, 'via ' + r.node))))
