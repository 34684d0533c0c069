// Shows the problems and warnings of /v1/status. The nodes decide what is wrong; no page has rules of its own.
import { h } from './dom.js'
import { ago, sentence } from './words.js'

/**
 * @typedef {{ code?: string, kind: string, name?: string, since?: string, message: string, hint?: string }} StatusProblem
 * @typedef {{ problems: StatusProblem[], warnings: StatusProblem[] }} State
 * @typedef {{ key: string, level: string, code?: string, kind: string, name?: string, since: number, title: string, detail: string, href?: string }} Finding
 */

/** @type {Record<string, string>} the page about the named thing, by kind */
const PAGES = { node: '/ui/nodes/', state: '/ui/nodes/', keyspace: '/ui/keyspaces/' }

/** @type {Record<string, string>} the tab of a group's page, by kind */
const GROUP_TABS = { group: '', volume: '/volumes', cron: '/crons' }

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
 * Begins a sentence, unless its first word is a name such as db/data.
 * @param {string} [text]
 */
const capitalize = (text = '') => /^\S+\//.test(text) ? text : sentence(text)

/** @param {StatusProblem} p */
function pageOf({ kind, name }) {
  if (!name) return undefined
  if (kind === 'pool') return '/ui/nodes'
  if (Object.hasOwn(GROUP_TABS, kind)) return '/ui/groups/' + encodeURIComponent(name.split('/')[0]) + GROUP_TABS[kind]
  return Object.hasOwn(PAGES, kind) ? PAGES[kind] + encodeURIComponent(name) : undefined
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

  return {
    key: `${p.code ?? p.message}/${p.name}`, level, code: p.code, kind: p.kind, name: p.name, since, href: pageOf(p),
    title: sentence(title),
    detail: [details, age, p.hint].filter(Boolean).map(capitalize).join('. '),
  }
}

/**
 * Reports whether a finding is of a node that is down or unreachable.
 * @param {Finding} f
 */
export const isAbsence = f => f.code === 'node_down' || f.code === 'node_unreachable'

/** @param {Finding} f */
function rank(f) {
  if (f.kind === 'no_leader') return 0
  if (isAbsence(f)) return 1
  return f.kind === 'quorum' ? 3 : 2
}

/**
 * Lists the problems, with level "bad", and then the warnings, with level "watch". An absent node
 * comes before the problems that it may explain, unless there is no leader.
 * @param {State} state
 * @returns {Finding[]}
 */
export function findings(state) {
  const problems = state.problems.map(p => describe(p, 'bad'))
  const warnings = state.warnings.map(p => describe(p, 'watch'))

  return [...problems.toSorted((a, b) => rank(a) - rank(b)), ...warnings]
}

/**
 * @param {State} state
 * @param {string[]} kinds
 * @param {string} [name] omitted for all names
 */
export const findingsAbout = (state, kinds, name) => findings(state).filter(f => kinds.includes(f.kind) && (!name || f.name === name))

/**
 * Lists the findings about a group, and about its volumes and crons, whose names are GROUP/NAME.
 * @param {State} state
 * @param {string} group
 */
export function findingsOfGroup(state, group) {
  return findings(state).filter(f => Object.hasOwn(GROUP_TABS, f.kind) && f.name?.split('/')[0] === group)
}

/**
 * Draws findings below a page's headline; nothing if there are none.
 * @param {Finding[]} list
 */
export function findingList(list) {
  if (list.length === 0) return false

  const item = (/** @type {Finding} */ f) => h('li', { key: f.key, class: f.level }, h('b', null, f.title), ' ', h('span', null, f.detail))
  return h('ul', { key: 'findings', class: 'findings', 'aria-label': 'Problems and warnings' }, list.map(item))
}
