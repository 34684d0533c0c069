// The problems and warnings of /v1/status as data. The nodes decide what is wrong and what follows from what; no page has rules of its own.
import { sentence } from './words.js'

/**
 * @typedef {{ code?: string, name?: string }} Ref
 * @typedef {Ref & { code: string, kind: string, since?: string, message: string, summary: string, detail?: string, hint?: string, cause?: Ref }} StatusProblem
 * @typedef {{ problems: StatusProblem[], warnings: StatusProblem[] }} State
 * @typedef {object} Finding
 * @property {string} key
 * @property {string} level "bad" for a problem, "watch" for a warning
 * @property {string} code
 * @property {string} kind
 * @property {string} name
 * @property {number} since 0 if unknown
 * @property {string} title
 * @property {string} detail
 * @property {string} hint
 * @property {string} [href] the page about its subject
 * @property {Finding} [cause]
 */

/** The page about a named thing, by kind; NAME is a placeholder. */
const PAGES = new Map([
  ['node', '/ui/nodes/NAME'], ['state', '/ui/nodes/NAME'], ['keyspace', '/ui/keyspaces/NAME'], ['pool', '/ui/nodes'],
  ['group', '/ui/groups/NAME'], ['volume', '/ui/groups/NAME/volumes'], ['cron', '/ui/groups/NAME/crons'],
  ['backup', '/ui/backups'], ['notifier', '/ui/notifiers#NAME'], ['token', '/ui/tokens'],
])

/**
 * The first part of a name: that of a cron is GROUP/NAME.
 * @param {{ name?: string }} f
 */
export const subjectOf = ({ name = '' }) => name.split('/')[0]

/**
 * Begins a sentence, unless its first word is a name such as db/data.
 * @param {string} [text]
 */
const capitalize = (text = '') => /^\S+\//.test(text) ? text : sentence(text)

/** @param {Ref} ref */
const keyOf = ({ code, name = '' }) => `${code}/${name}`

/**
 * @param {StatusProblem} p
 * @param {string} level
 * @returns {Finding}
 */
function describe(p, level) {
  const { code, kind, name = '' } = p

  return {
    key: keyOf(p), level, code, kind, name,
    since: Date.parse(p.since ?? '') || 0,
    title: sentence(p.summary), detail: capitalize(p.detail), hint: p.hint ?? '',
    href: name ? PAGES.get(kind)?.replace('NAME', encodeURIComponent(subjectOf(p))) : undefined,
  }
}

/**
 * Reports whether a finding is of a node that is down or unreachable.
 * @param {Finding} f
 */
export const isAbsence = f => f.code === 'node_down' || f.code === 'node_unreachable'

/** @param {Finding} f */
function rank(f) {
  if (f.level !== 'bad') return 5
  if (f.cause) return 4
  if (f.kind === 'no_leader') return 0
  if (isAbsence(f)) return 1
  return f.kind === 'quorum' ? 3 : 2
}

/**
 * Lists the problems, causes before their effects, and then the warnings. An absent node comes first, unless there is no leader.
 * @param {State} state
 * @returns {Finding[]}
 */
export function findings({ problems, warnings }) {
  const all = [...problems.map(p => describe(p, 'bad')), ...warnings.map(p => describe(p, 'watch'))]
  const byKey = new Map(all.map(f => [f.key, f]))

  for (const [k, { cause }] of [...problems, ...warnings].entries()) all[k].cause = cause && byKey.get(keyOf(cause))
  return all.sort((a, b) => rank(a) - rank(b))
}
