// A group's scheduled runs: when each starts next, and what has become of its last starts.
import { act } from '../act.js'
import { h } from '../dom.js'
import { known, param } from '../parts.js'
import { quote } from '../shell.js'
import { may, read } from '../store.js'
import { ago, count, ms, now } from '../words.js'
import { runLog } from './runs.js'
import { advice, answer, capital, entries, entry, hrefOf, pathOf, when } from './shared.js'

/**
 * @typedef {{ name: string }} Group
 * @typedef {{ outcome: string, count: number, run?: number, reason?: string, scheduledAt?: string, startedAt?: string, endedAt: string }} Result
 * @typedef {{
 *   name: string, at: string, timeZone?: string, command: string[], paused?: boolean, overlap?: boolean,
 *   nextStartAt?: string, running?: number[], failing?: boolean, status?: { results?: Result[], lastFailure?: Result, blockedSince?: string },
 * }} Cron
 */

const SHOWN = 3 // results above the fold
const FAILURES = ['failed', 'unknown', 'missed']

/** @param {Group} g */
export function crons(g) {
  return known(read(pathOf(g, 'crons')), (/** @type {{ items: Cron[] }} */ { items }) => [
    answer(headline(items)),
    items.length === 0 && advice('A cron runs a command on a schedule, with the group’s program and settings:',
      `paceline cron create ${g.name} NAME --at '0 3 * * *' -- COMMAND`),
    entries(items.map(c => row(g, c))),
  ])
}

/** @param {Cron[]} items */
function headline(items) {
  if (items.length === 0) return 'No scheduled runs'

  const failing = items.filter(c => c.failing)
  if (failing.length > 0) return failing.length === 1 ? `Cron ${failing[0].name} needs attention` : `${failing.length} crons need attention`

  const [next] = items.filter(c => c.nextStartAt).sort((a, b) => Date.parse(a.nextStartAt ?? '') - Date.parse(b.nextStartAt ?? ''))
  return next?.nextStartAt ? `Cron ${next.name} starts next, ${until(next.nextStartAt)}` : 'No start is scheduled'
}

/** @param {string} at */
function until(at) {
  const left = ago(now(), Date.parse(at))
  return left === 'now' ? 'now' : `in ${left}`
}

/**
 * A time as the cron's own zone has it; in UTC if the browser does not know that zone.
 * @param {string} at
 * @param {string} timeZone
 * @returns {string}
 */
function inZone(at, timeZone = 'UTC') {
  try {
    return `${new Date(at).toLocaleString('sv', { timeZone }).slice(0, 16)} ${timeZone}` // Swedish dates are those of ISO 8601
  } catch {
    return inZone(at)
  }
}

/**
 * @param {Group} g
 * @param {Cron} c
 */
function row(g, c) {
  return entry(c.name, [h('b', null, c.name), h('small', null, h('code', null, c.at), ' ', c.timeZone ?? 'UTC')], [
    h('code', null, c.command.map(quote).join(' ')),
    h('p', null, nextStart(c)),
    history(g, c),
    openLog(g, c),
  ], runNow(g, c))
}

/** @param {Cron} c */
function nextStart(c) {
  if (c.paused) return 'Paused: it does not start by its schedule.'
  if (c.status?.blockedSince) return h('span', { class: 'short' }, 'Its schedule is ahead of the nodes’ clocks, so it does not start.')
  if (!c.nextStartAt) return 'No start is scheduled.'
  return ['Next start ', h('time', { datetime: c.nextStartAt }, `${until(c.nextStartAt)}, at ${inZone(c.nextStartAt, c.timeZone)}`), '.']
}

/**
 * The results, newest first. A failure that is still a problem is listed even if later starts have pushed it out.
 * @param {Cron} c
 */
function resultsOf({ failing, status: { results = [], lastFailure } = {} }) {
  const isListed = results.some(r => r.endedAt === lastFailure?.endedAt)
  return failing && lastFailure && !isListed ? [...results, lastFailure] : results
}

/**
 * @param {Group} g
 * @param {Cron} c
 */
function history(g, c) {
  const running = (c.running ?? []).map(run => h('li', { key: run }, h('span', { class: 'none' }, 'now'), h('span', null, 'In progress', logLink(g, run))))
  const results = resultsOf(c)
  if (running.length + results.length === 0) return h('p', { class: 'none' }, 'It has not run yet.')

  const cause = c.failing ? results.findIndex(r => FAILURES.includes(r.outcome)) : -1
  const shown = results.filter((_, k) => k < SHOWN || k === cause)
  const earlier = results.filter(r => !shown.includes(r))

  return [
    h('ol', { class: 'cron-results', 'aria-label': `Last results of ${c.name}` }, running, shown.map(r => result(g, r))),
    earlier.length > 0 && h('details', null, h('summary', null, count(earlier.length, 'more result')),
      h('ol', { class: 'cron-results' }, earlier.map(r => result(g, r)))),
  ]
}

/**
 * @param {Group} g
 * @param {Result} r
 */
function result(g, r) {
  const outcome = r.outcome === 'unknown' ? 'Outcome unknown' : capital(r.outcome)
  const lasted = r.startedAt && r.outcome === 'succeeded' && ` in ${ms(Date.parse(r.endedAt) - Date.parse(r.startedAt))}`

  return h('li', { key: r.run ?? `${r.outcome} ${r.endedAt}` }, when(r.endedAt), h('span', null,
    h('span', { class: FAILURES.includes(r.outcome) && 'short' }, outcome, r.count > 1 && ` ${count(r.count, 'start')}`),
    lasted, !r.scheduledAt && ', started by hand', r.reason && r.outcome !== 'succeeded' && `: ${r.reason}`,
    r.run && logLink(g, r.run)))
}

/**
 * @param {Group} g
 * @param {number} run
 */
function logLink(g, run) {
  if (!may('get-instance-logs', g.name)) return ` (run ${run})`

  const isOpen = param('run') === String(run)
  return ['. ', h('a', { href: hrefOf(g, isOpen ? 'crons' : `crons?run=${run}`) }, isOpen ? 'Hide logs' : `Logs for run ${run}`)]
}

/**
 * The output of the run that the address names, if it is one of this cron.
 * @param {Group} g
 * @param {Cron} c
 */
function openLog(g, c) {
  const id = [...c.running ?? [], ...resultsOf(c).map(r => r.run)].find(run => run && String(run) === param('run'))
  if (!id) return false

  const view = (/** @type {{ instance?: string }} */ run) => run.instance ? runLog(run) : h('p', { class: 'none' }, `Run ${id} has not started on any node.`)
  return h('div', { key: 'log' }, known(read(pathOf(g, `runs/${id}`)), view))
}

/**
 * @param {Group} g
 * @param {Cron} c
 */
function runNow(g, c) {
  return act({
    route: 'run-cron', group: g.name, label: 'Run now', title: `Run ${c.name} now`,
    says: () => [
      h('p', null, 'This command will run once, with the group’s last good version. The schedule does not change.'),
      h('p', null, h('code', null, c.command.map(quote).join(' '))),
    ],
    request: () => ({ method: 'POST', path: pathOf(g, `crons/${c.name}/run`), cli: ['cron', 'run', g.name, c.name] }),
  })
}
