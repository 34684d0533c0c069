// Why requests fail, and which instances the proxies avoid.
import { h } from '../dom.js'
import { memo } from '../memo.js'
import { table } from '../parts.js'
import { state } from '../store.js'
import { ago, clock, count, now, num, some } from '../words.js'
import { instanceLink, paged, sum } from './common.js'

const CAUSES = {
  instance_5xx: ['Instance returned an error', '5xx · check its logs'],
  grpc_error: ['gRPC call ended with a server error', 'UNKNOWN, INTERNAL, UNAVAILABLE or the like · check its logs'],
  no_instance: ['No instance available', '503 · all are unhealthy or at capacity'],
  no_connection: ['Could not connect to any instance', '502 · check that instances listen on their port'],
  timeout: ['Instance timed out', '504 or 502 · it is overloaded or hung'],
  broken: ['Instance dropped the connection', '502 · it crashed or sent an invalid HTTP response'],
  connection_limit: ['Connection limit reached', '503 · check the service’s limits, and the status for a node that refuses traffic'],
  buffer_disk: ['Could not buffer an upload', '503 · a node’s disk is almost full, or fails'],
  no_passwords: ['Passwords unreadable', '503 · set the secret of the service’s basic authentication again'],
  no_turn: ['Turn did not finish', '503 or 504 · it waited too long for its key’s queue, storage or owner'],
  no_answer: ['Question was not answered', '503 · the asked key has failed, or its group does not accept the question'],
  storage_full: ['Storage of durable keys is full', '507 · delete keys, or raise the quota or the store’s memory or disk'],
  no_quorum: ['No leader to assign a new session', '503 · new sessions require a quorum'],
  unanswered: ['No response sent', 'the client disconnected, or no instance was available for a TCP connection'],
  rate_limit: ['Rate limited', '429 · not counted as an error'],
}
const REASONS = { failures: 'too many consecutive failures', 'no connection': 'connection failed' }

/** The causes that occurred, in an order that does not change. */
const causesOf = memo(d => [...new Set(d.steps.flatMap(s => Object.keys(s.failures ?? {})))].sort().map(cause => ({
  cause, text: CAUSES[cause]?.[0] ?? cause, hint: CAUSES[cause]?.[1], isError: cause !== 'rate_limit',
  rate: (d.steps.at(-1).failures?.[cause] ?? 0) * 1000 / d.stepMs,
  total: sum(d.steps, s => s.failures?.[cause]),
  last: d.steps.findLast(s => s.failures?.[cause]).at,
})))

export const ejectedOf = memo(d => [...Map.groupBy(d.ejections, e => e.instance).values()])

/** Says whether requests are answered. name is that of a service, or '' for all. */
export function judgeTraffic(d, name) {
  const step = d.steps.at(-1), to = name && ` to ${name}`, out = ejectedOf(d).length
  const causes = causesOf(d).filter(c => c.rate > 0).sort((a, b) => b.rate - a.rate), main = causes.find(c => c.isError)
  const lately = Math.round(sum(d.steps.slice(-60_000 / d.stepMs), s => s.errors) * d.stepMs / 1000) // rare failures miss most steps
  const notes = [
    !main && lately > 0 && `${count(lately, 'request')} failed in the last minute.`,
    main && `Main cause: ${main.text[0].toLowerCase() + main.text.slice(1)}.`,
    causes.some(c => !c.isError) && 'Some requests are being rate limited.',
    out > 0 && `${count(out, 'instance is', 'instances are')} ejected.`,
    d.missing.length > 0 && `No data from ${some(d.missing)} (unreachable).`,
  ].filter(Boolean)
  const say = (title, level = notes.length ? 'watch' : 'ok') =>
    ({ level, title, detail: notes.join(' ') || `Collected from the proxies on all nodes every ${d.stepMs / 1000} seconds.` })
  if (!step) return say('No traffic data yet', 'unknown')
  if (step.errors > 0) {
    const failing = Object.keys(d.groups).filter(g => d.groups[g].errors > 0)
    const share = 100 * step.errors / (sum(failing, g => d.groups[g].requests) || step.requests)
    return say(`${share < 0.1 ? 'Under 0.1' : num(share)}% of requests ${failing.length ? `to ${some(failing)} ` : ''}are failing`, 'watch')
  }
  if (d.missing.length) return say(`No requests${to} are failing on the reporting nodes`)
  return say(step.requests ? `All requests${to} are succeeding` : `No requests${to} right now`)
}

export function failures(d) {
  const row = c => h('tr', { key: c.cause }, h('th', { scope: 'row', class: 'prose' }, c.text, h('small', null, c.hint)),
    h('td', { class: c.rate && c.isError ? 'n failing' : 'n' }, num(c.rate)), h('td', { class: 'n' }, num(c.total)),
    h('td', { class: 'n' }, c.rate ? 'now' : clock(c.last)))
  return h('section', { id: 'failures' }, h('h2', null, 'Failures by cause'), causesOf(d).length
    ? table('Failures by cause', ['Cause', '#Per second', '#Last 15 min', '#Last seen'], causesOf(d).map(row))
    : h('p', { class: 'none' }, 'No failures in the last 15 minutes.'))
}

export function ejections(d) {
  const row = list => {
    const { instance, group } = list[0], node = state.instances.find(i => i.id === instance)?.node
    const reasons = [...Map.groupBy(list, e => e.reason)].map(([reason, same]) =>
      [REASONS[reason] ?? reason, h('small', { title: same.map(e => e.by).join(', ') }, 'ejected by ', some(same.map(e => e.by)))])
    return h('tr', { key: instance }, h('th', { scope: 'row', class: 'prose' }, instanceLink(instance), h('small', null, group, node && ` on ${node}`)),
      h('td', { class: 'prose' }, reasons), h('td', { class: 'n' }, ago(Math.min(...list.map(e => Date.parse(e.since))), now())))
  }
  return h('section', { id: 'ejected' }, h('h2', null, 'Ejected instances'), d.ejections.length
    ? paged('ejections', ejectedOf(d), 8, page => table('Ejected instances', ['Instance', 'Reason', '#Duration'], page.map(row)))
    : h('p', { class: 'none' }, 'None. Proxies temporarily eject failing instances and retry them later.'))
}
