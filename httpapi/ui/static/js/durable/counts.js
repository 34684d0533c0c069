// How many keys a durable service has, and what waits for them. The counts name no key and are not audited, so pages poll them.
import { h } from '../dom.js'
import { read, state } from '../store.js'
import { count, num } from '../words.js'

/**
 * @typedef {{ name: string, durable?: string, owners?: string, staged?: object, alarmsPaused?: boolean }} Keyspace
 * @typedef {{ group: string, keys: number, messages: number, tasks?: number, lateAlarms: number, failingAlarms: number, failingMessages: number, pausedKeys?: number, partial?: boolean }} Counts
 */

const MOST_FAILING = 1000 // a node counts no further

/** @param {Keyspace} k */
export const storesDurableKeys = k => Boolean(k.durable) && !k.owners && !k.staged

/**
 * Returns the keyspace with a group's durable keys, if it has one.
 * @param {{ name: string }} g
 * @returns {Keyspace | undefined}
 */
export const durableDataOf = g => state.keyspaces.find((/** @type {Keyspace} */ k) => k.durable === g.name && storesDurableKeys(k))

/** @returns {Counts[] | undefined} undefined while they are not known */
function allCounts() {
  const { value, problem } = read('/v1/durable-counts', { every: 5000 })
  return problem ? undefined : value?.items
}

/** Returns the number of all durable keys, as a fact of the overview. */
export function totalKeys() {
  const list = allCounts()
  if (!list?.length) return '–'

  const total = list.reduce((n, c) => n + c.keys, 0)
  const isPartial = list.some(c => c.partial)
  if (isPartial) return total > 0 ? '≥ ' + num(total) : '–'
  return num(total)
}

/**
 * Describes a group's counts: always its keys, and the others if they are not zero.
 * @param {string} group
 * @returns {{ text: string, tone?: string, filter?: string }[]}
 */
function describe(group) {
  const c = allCounts()?.find(c => c.group === group)
  if (!c) return [{ text: '– keys' }]

  const stored = (/** @type {number} */ n, /** @type {string} */ noun) => (c.partial ? '≥ ' : '') + count(n, noun)
  const failing = (/** @type {number} */ n, /** @type {string} */ noun) => (c.partial || n >= MOST_FAILING ? '≥ ' : '') + count(n, 'failing ' + noun)
  return [
    { text: c.partial && c.keys === 0 ? '– keys' : stored(c.keys, 'key') },
    ...c.messages > 0 ? [{ text: stored(c.messages, 'waiting message') }] : [],
    ...c.tasks ? [{ text: stored(c.tasks, 'task') }] : [],
    ...c.lateAlarms > 0 ? [{ text: stored(c.lateAlarms, 'late alarm'), tone: 'short' }] : [],
    ...c.failingAlarms > 0 ? [{ text: failing(c.failingAlarms, 'alarm'), tone: 'short', filter: 'failing' }] : [],
    ...c.failingMessages > 0 ? [{ text: failing(c.failingMessages, 'message'), tone: 'short', filter: 'failing' }] : [],
    ...c.pausedKeys ? [{ text: stored(c.pausedKeys, 'paused key'), tone: 'short', filter: 'paused' }] : [],
  ]
}

/**
 * Draws a group's counts as a line.
 * @param {string} group
 */
export const countsLine = group => h('p', { class: 'durable-counts' },
  describe(group).map(({ text, tone }, i) => [i > 0 && ', ', h('span', { class: tone }, text)]))

/**
 * Draws a group's counts for its row of the overview, as links to its keys. It draws nothing for a group without durable keys.
 * @param {{ name: string }} g
 */
export const countsOfRow = g => Boolean(durableDataOf(g)) && h('small', { class: 'durable-counts' },
  describe(g.name).map(({ text, tone, filter }) => h('a', { class: tone, href: `/ui/groups/${g.name}/keys${filter ? `?${filter}=true` : ''}` }, text)))
