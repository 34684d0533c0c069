// Shows the problems and warnings of /v1/status. The nodes decide what is wrong; no page has rules of its own.
import { h } from './dom.js'
import { ago, sentence } from './words.js'

/**
 * @typedef {{ code?: string, kind: string, name?: string, since?: string, message: string, hint?: string }} StatusProblem
 * @typedef {{ problems: StatusProblem[], warnings: StatusProblem[] }} State
 * @typedef {{ key: string, level: string, code?: string, kind: string, name?: string, since: number, title: string, detail: string, href?: string }} Finding
 */

/** @type {Record<string, string>} the page about the named thing, by kind */
const PAGES = { node: '/ui/nodes/', state: '/ui/nodes/', keyspace: '/ui/keyspaces/', group: '/ui/groups/' }

/** The kinds of findings that are about nodes. */
export const NODE_KINDS = ['no_leader', 'quorum', 'state', 'node']

/**
 * Splits a message into what is wrong and its details. "node n1: " only begins the first part.
 * @param {string} message
 */
function split(message) {
  const at = message.indexOf(': ', message.match(/^node \S+: /)?.[0].length ?? 0)
  return at < 0 ? [message, ''] : [message.slice(0, at), message.slice(at + 2)]
}

/**
 * @param {StatusProblem} p
 * @param {string} level
 * @returns {Finding}
 */
function describe(p, level) {
  const [title, details] = split(p.message)
  const since = Date.parse(p.since ?? '') || 0
  const age = since ? `for ${ago(since).replace('now', 'a moment')}` : ''
  const href = p.name && Object.hasOwn(PAGES, p.kind) ? PAGES[p.kind] + encodeURIComponent(p.name) : undefined

  return {
    key: `${p.code ?? p.message}/${p.name}`, level, code: p.code, kind: p.kind, name: p.name, since, href,
    title: sentence(title),
    detail: [details, age, p.hint].filter(Boolean).map(sentence).join('. '),
  }
}

/**
 * Lists the problems, with level "bad", and then the warnings, with level "watch". A quorum at risk
 * follows the failed node that explains it.
 * @param {State} state
 * @returns {Finding[]}
 */
export function findings(state) {
  const problems = state.problems.map(p => describe(p, 'bad'))
  const warnings = state.warnings.map(p => describe(p, 'watch'))

  return [...problems.filter(f => f.kind !== 'quorum'), ...problems.filter(f => f.kind === 'quorum'), ...warnings]
}

/**
 * @param {State} state
 * @param {string[]} kinds
 * @param {string} [name] omitted for all names
 */
export const findingsAbout = (state, kinds, name) => findings(state).filter(f => kinds.includes(f.kind) && (!name || f.name === name))

/**
 * Draws findings below a page's headline; nothing if there are none.
 * @param {Finding[]} list
 */
export function findingList(list) {
  if (list.length === 0) return false

  const item = (/** @type {Finding} */ f) => h('li', { key: f.key, class: f.level }, h('b', null, f.title), ' ', h('span', null, f.detail))
  return h('ul', { key: 'findings', class: 'findings', 'aria-label': 'Problems and warnings' }, list.map(item))
}
