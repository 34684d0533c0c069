// Why a group's requests are slow, wait or fail, and which resources are near their limits.
import { h } from '../dom.js'
import { hint } from '../hint.js'
import { table } from '../parts.js'
import { bytes, ms, num, sentence, short, stamp } from '../words.js'

/**
 * @typedef {{
 *   kind: string, stage?: string, instance?: string, node?: string, count: number, errors?: number, typicalMs?: number, usualMs?: number,
 * }} Row
 * @typedef {{ instance: string, resource: string, used: number, limit: number, fullInSeconds?: number, near?: boolean }} Use
 * @typedef {{ symptom?: string, cause?: string, hint?: string, since?: string, instances?: string[], rows?: Row[], resources?: Use[] }} Verdict
 */

// These bounds are those of `paceline group why`.
const TOTALS = 12
const NAMED = 5
const PEERS = 3
const LIMITS = 5

/**
 * Draws the verdict on a group; nothing if the group is healthy.
 * @param {Verdict} [v]
 */
export function verdict(v = {}) {
  const near = (v.resources ?? []).filter(use => use.near).slice(0, LIMITS)
  if (!v.symptom && near.length === 0) return false

  const rows = v.symptom ? shownRows(v) : []
  return h('section', { key: 'verdict', class: 'group-verdict' },
    h('h2', null, v.symptom ? sentence(v.symptom) : 'Near a limit'),
    v.since && h('p', null, h('small', null, `Since ${stamp(v.since)}`)),
    v.cause && h('p', null, sentence(v.cause) + '.'),
    v.hint && h('p', null, hint(v.hint)),
    near.map(use => h('p', { class: 'short' }, describeUse(use))),
    rows.length > 0 && table('Work of the last minute', ['Last minute', '#Count', '#Errors', '#Typical', '#Usual'], rows.map(drawRow)))
}

/** @param {Use} use */
function describeUse({ instance, resource, used, limit, fullInSeconds }) {
  const user = `Instance ${short(instance)}`
  const outlook = fullInSeconds ? `, and will reach that limit in about ${Math.ceil(fullInSeconds / 60)} min` : ''

  if (resource === 'CPU') return `${user} uses ${used}% of its CPU.`
  if (resource === 'file descriptors') return `${user} uses ${used} of its ${limit} ${resource}${outlook}.`
  return `${user} uses ${bytes(used)} of its ${bytes(limit)} of ${resource}${outlook}.`
}

/**
 * Returns the group's totals and stages, the instances that differ, and a few of their peers.
 * @param {Verdict} v
 */
const shownRows = ({ rows = [], instances = [] }) => [
  ...rows.filter(r => !r.instance).slice(0, TOTALS),
  ...instances.slice(0, NAMED).flatMap(id => rows.find(r => r.instance === id) ?? []),
  ...rows.filter(r => r.instance && !instances.includes(r.instance)).slice(0, PEERS),
]

/** @param {Row} r */
function drawRow(r) {
  const work = r.instance
    ? [h('a', { href: '/ui/instances/' + r.instance }, h('code', null, short(r.instance))), h('small', null, ` on ${r.node}`)]
    : [r.kind, r.stage && h('small', null, ' ' + r.stage)]
  const figures = [num(r.count), num(r.errors ?? 0), ms(r.typicalMs), ms(r.usualMs)]
  return h('tr', null, h('th', { scope: 'row' }, work), figures.map(text => h('td', { class: 'n' }, text)))
}
