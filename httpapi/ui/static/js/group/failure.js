// Why an instance failed, in the program's own words. It picks the instance as the CLI does (cmd/cli/logs/failedoutput.go).
import { h } from '../dom.js'
import { plain } from '../fleet/logview.js'
import { instancesOf } from '../judge.js'
import { known } from '../parts.js'
import { may, read, state } from '../store.js'
import { short } from '../words.js'
import { versionName, when } from './shared.js'

/**
 * @typedef {{ template: string, version: number, rollout?: number, secretsAt?: number }} Release
 * @typedef {Release & { name: string }} Group
 * @typedef {Release & {
 *   id: string, node: string, state: string, health?: string, since: string, launchedAt?: string, reason?: string, unhealthyReason?: string,
 * }} Instance
 * @typedef {{ lines?: string[], check?: string, withheld?: string }} Output
 */

const LINES = 12

/** @type {(keyof Release)[]} */
const RELEASE = ['template', 'version', 'rollout', 'secretsAt']

/** @param {Instance} i */
const hasFailed = i => i.state === 'failed' || i.health === 'unhealthy' || Boolean(i.unhealthyReason)

/**
 * Draws the newest failure among the instances of one release; false if the cluster remembers none.
 * @param {Group} g
 * @param {Release} release
 * @param {string} [since] instances that were launched earlier do not count
 */
export function failureOf(g, release, since = '') {
  /** @type {Instance[]} */
  const all = instancesOf(state, g.name)
  const isEarlier = (/** @type {Instance} */ i) => Date.parse(i.launchedAt ?? i.since) < Date.parse(since)
  const failed = all.filter(i => hasFailed(i) && !isEarlier(i) && RELEASE.every(field => i[field] === release[field]))
  const [i] = failed.sort((a, b) => Date.parse(b.since) - Date.parse(a.since))
  if (!i) return false

  const reason = i.unhealthyReason ?? i.reason
  return h('div', { key: 'failure', class: 'failure' },
    h('p', null, 'Instance ', h('a', { href: '/ui/instances/' + i.id }, short(i.id)), ` of ${versionName(i, g)} on ${i.node} `,
      i.state === 'running' ? 'is unhealthy' : ['failed ', when(i.since)], reason ? `: ${reason}` : '.'),
    may('get-instance-output', g.name) ? known(read(`/v1/instances/${i.id}/output`, { every: 10_000 }), output)
      : h('p', { class: 'none' }, 'Its output requires the operator role.'))
}

/** @param {Output} out */
function output({ lines = [], check, withheld }) {
  const box = (/** @type {string} */ label, /** @type {string[]} */ text) =>
    h('pre', { role: 'group', 'aria-label': label }, text.slice(-LINES).map(line => plain(line)).join(''))

  return [
    withheld && h('p', { class: 'none' }, `Its output is not shown: ${withheld}.`),
    lines.length > 0 && box('Last output', lines),
    check && [h('p', { class: 'none' }, 'Its last health check:'), box('Last health check', check.trimEnd().split('\n'))],
    !withheld && lines.length === 0 && h('p', { class: 'none' }, 'It printed nothing.'),
  ]
}
