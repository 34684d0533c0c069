// A backup schedule as a row: when it last succeeded, why it failed, when it runs next, and which files it keeps.
import { act } from '../act.js'
import { h } from '../dom.js'
import { entry, when } from '../group/shared.js'
import { ago, bytes, count, now, stamp } from '../words.js'

/**
 * @typedef {object} Attempt
 * @property {string} node
 * @property {string} startedAt
 * @property {string} [endedAt]
 * @property {string} [error]
 * @property {string} [location]
 * @property {number} [bytes]
 * @property {boolean} [incomplete]
 * @property {string} [leftOut]
 * @property {string} [unverified]
 * @typedef {{ name: string, node?: string, bytes?: number, startedAt?: string, manual?: boolean, incomplete?: boolean, unverified?: boolean }} File
 * @typedef {{ last?: Attempt, lastSuccess?: Attempt, running?: Attempt, requestedAt?: string, failures?: number, retentionError?: string, files?: File[] }} Status
 * @typedef {{
 *   name: string, at: string, timeZone?: string, keep?: number, paused?: boolean, dir?: string, s3?: { bucket: string, prefix?: string },
 *   exclude?: string[], nextStartAt?: string, nextRetryAt?: string, status?: Status,
 * }} Schedule
 */

/** @param {string} name of a schedule */
export const backUpNow = name => act({
  route: 'run-backup-schedule', label: 'Back up now', title: `Back up now with ${name}`,
  says: () => h('p', null, 'The leader will save a backup to the target of this schedule. The times of the schedule do not change.'),
  request: () => ({ method: 'POST', path: `/v1/backup-schedules/${encodeURIComponent(name)}/run`, cli: ['backup', 'schedule', 'run', name] }),
})

/** @param {Schedule} s */
export function scheduleRow(s) {
  const { lastSuccess, last, failures = 0, retentionError } = s.status ?? {}
  const files = s.status?.files ?? []
  const target = s.s3 ? `s3://${s.s3.bucket}/${s.s3.prefix ?? ''}` : s.dir

  return entry(s.name, [h('b', { id: s.name }, s.name), h('small', null, h('code', null, s.at), ' ', s.timeZone ?? 'UTC')], [
    lastSuccess ? success(lastSuccess) : h('p', null, 'It has saved no complete backup yet.'),
    last && failure(last, failures),
    retentionError && h('p', { class: 'short' }, `Old backups could not be deleted: ${retentionError}`),
    h('p', { class: 'none' }, next(s), ` It keeps ${count(s.keep, 'backup')} in `, h('code', null, target), s.exclude && `, without ${s.exclude.join(', ')}`, '.'),
    files.length > 0 && h('details', { key: 'files' }, h('summary', null, count(files.length, 'file')), h('ol', null, files.toReversed().map(file))),
  ], backUpNow(s.name), h('a', { class: 'act', href: '/ui/apply?kind=backup-schedule&name=' + s.name, 'aria-label': 'Edit ' + s.name }, 'Edit'))
}

/** @param {Attempt} a */
const success = a => [
  h('p', null, 'Last success ', when(a.startedAt), `, at ${stamp(a.startedAt)}: ${bytes(a.bytes)}, saved by ${a.node}.`),
  h('small', null, h('code', null, a.location)),
  a.leftOut && h('p', { class: a.incomplete ? 'short' : 'none' }, `Left out: ${a.leftOut}`),
  a.unverified && h('p', { class: 'short' }, `It was not read back: ${a.unverified}`),
]

/**
 * @param {Attempt} a the last attempt
 * @param {number} failures in a row
 */
function failure(a, failures) {
  if (!a.error && !(a.incomplete && failures > 0)) return false

  const inRow = failures > 1 ? ` (${failures} in a row)` : ''
  return h('p', { class: 'backup-failure' },
    h('span', { class: 'failing' }, `The last attempt ${a.error ? 'failed' : 'was incomplete'} `, when(a.endedAt), ` on ${a.node}${inRow}: `),
    a.error ?? `left out: ${a.leftOut}`)
}

/** @param {Schedule} s */
function next({ status = {}, paused, nextRetryAt, nextStartAt }) {
  const due = (/** @type {string} */ at) => Date.parse(at) > now() + 2000 ? `in ${ago(now(), Date.parse(at))}` : 'is due'

  if (status.running) return `A backup is running on ${status.running.node}, since ${stamp(status.running.startedAt)}.`
  if (status.requestedAt) return 'A backup has been requested.'
  if (paused) return 'The schedule is paused.'
  if (nextRetryAt) return `Next attempt ${due(nextRetryAt)}.`
  return nextStartAt ? `Next backup ${due(nextStartAt)}.` : 'No backup is scheduled.'
}

/** @param {File} f */
function file(f) {
  const notes = [f.startedAt && stamp(f.startedAt), bytes(f.bytes), f.manual && 'requested', f.incomplete && 'incomplete', f.unverified && 'not read back']
  return h('li', { key: f.name }, h('small', null, h('code', null, f.name), ' ', notes.filter(Boolean).join(', ')))
}
