// Draws findings, a row each: what is wrong, since when, and its remedy. What follows from a problem is folded into that one's row.
import { findings, subjectOf } from './diagnosis.js'
import { h } from './dom.js'
import { hint } from './hint.js'
import { remedies, remedyFor } from './remedies.js'
import { setOf } from './sets.js'
import { state } from './store.js'
import { ago, count, names, stamp } from './words.js'

/**
 * @typedef {import('./diagnosis.js').Finding} Finding
 * @typedef {import('./diagnosis.js').State} State
 */

const SHOWN = 5 // rows above the fold
const GROUP_KINDS = ['group', 'volume', 'cron']

/** The kinds of findings that are about nodes. */
export const NODE_KINDS = ['no_leader', 'quorum', 'state', 'node']

/**
 * @param {State} state
 * @param {string[]} kinds
 * @param {string} [name] omitted for all names
 */
export const findingsAbout = (state, kinds, name) => findings(state).filter(f => kinds.includes(f.kind) && (!name || f.name === name))

/**
 * Lists the findings about a group, and about its volumes and crons.
 * @param {State} state
 * @param {string} group
 */
export const findingsOfGroup = (state, group) => findingsAbout(state, GROUP_KINDS).filter(f => subjectOf(f) === group)

/**
 * Draws findings below a page's headline; nothing if there are none.
 * @param {Finding[]} list
 * @param {string} [headline] a title that the page has already said
 * @param {boolean} [isFolded] whether one line counts the findings, and opens them
 */
export function findingList(list, headline, isFolded = false) {
  if (list.length === 0) return false

  const keys = new Set(list.map(f => f.key))
  const byCause = Map.groupBy(list, f => f.cause && keys.has(f.cause.key) ? f.cause.key : '')
  // A row stands where its worst finding does, because a warning can be the cause of a problem.
  const firsts = new Set(list.map(f => f.cause && keys.has(f.cause.key) ? f.cause.key : f.key))
  const byKey = new Map(list.map(f => [f.key, f]))
  const alike = Map.groupBy([...firsts].flatMap(key => byKey.get(key) ?? []), f => byCause.has(f.key) ? f : likeness(f))
  const rows = [...alike.values()].map(([f, ...twins], k) => row(f, { effects: byCause.get(f.key), twins, isSaid: k === 0 && f.title === headline }))

  const shown = isFolded ? 0 : SHOWN

  return h('section', { key: 'findings', class: 'findings', 'aria-label': 'Problems and warnings' },
    h('ul', null, rows.slice(0, shown)),
    rows.length > shown && h('details', null, h('summary', null, isFolded ? counts(list) : `${rows.length - shown} more`), h('ul', null, rows.slice(shown))))
}

/** @param {Finding[]} list */
function counts(list) {
  const problems = list.filter(f => f.level === 'bad').length, warnings = list.length - problems
  const text = names([problems > 0 && count(problems, 'problem'), warnings > 0 && count(warnings, 'warning')].filter(Boolean))
  return h('span', { class: problems > 0 ? 'failing' : 'short' }, text)
}

/**
 * Returns the same value for the same finding about members of one set, which share a row.
 * @param {Finding} f
 */
function likeness(f) {
  /** @type {{ name: string }[]} */
  const groups = GROUP_KINDS.includes(f.kind) ? state.groups : []
  const set = setOf(groups.find(g => g.name === subjectOf(f)))
  return set && f.code ? `${f.code} ${set}` : f
}

/**
 * @param {Finding} f
 * @param {{ effects?: Finding[], twins?: Finding[], isSaid?: boolean, isEffect?: boolean }} place
 * @returns {object}
 */
function row(f, { effects = [], twins = [], isSaid, isEffect }) {
  const { controls, whyNot } = remedyFor(f)
  const isOtherwiseEmpty = isSaid && f.detail === ''
  const isHintNeeded = whyNot !== '' || !remedies.has(f.code) || isOtherwiseEmpty

  return h('li', { key: f.key, class: f.level },
    h('div', { class: 'what' },
      h('p', null, !isSaid && [h('b', null, title(f)), ' '], f.detail),
      f.cause && !isEffect && h('p', null, 'Cause: ', title(f.cause)),
      f.hint !== '' && (isHintNeeded ? advice(f.hint, whyNot) : h('details', { key: 'advice' }, h('summary', null, 'Advice'), advice(f.hint, ''))),
      twins.length > 0 && h('details', { key: 'twins', class: 'effects' }, h('summary', null, `${twins.length} more in this set`),
        h('ul', null, twins.map(twin => row(twin, {})))),
      effects.length > 0 && h('details', { key: 'effects', class: 'effects' }, h('summary', null, consequences(effects)),
        h('ul', null, effects.map(e => row(e, { isEffect: true }))))),
    h('time', f.since > 0 ? { datetime: new Date(f.since).toISOString(), title: 'Since ' + stamp(f.since) } : null,
      f.since > 0 && `for ${ago(f.since).replace('now', 'a moment')}`),
    h('div', { class: 'acts' }, controls))
}

/**
 * Names the worst effect, so that a fault that harms clients does not look like one that does not.
 * @param {Finding[]} effects
 */
function consequences(effects) {
  const worst = effects.find(e => e.code === 'requests_failing') ?? effects.find(e => e.kind !== 'quorum') ?? effects[0]
  return [h('span', { class: worst.level === 'bad' ? 'failing' : 'short' }, 'As a result: ', worst.title), effects.length > 1 && `, and ${effects.length - 1} more`]
}

/** @param {Finding} f */
const title = f => f.href && f.href !== location.pathname ? h('a', { href: f.href }, f.title) : f.title

/**
 * @param {string} text
 * @param {string} whyNot
 */
const advice = (text, whyNot) => h('p', { class: 'advice' }, whyNot !== '' && [h('em', null, whyNot), ' '], hint(text))
