// The node pools on the page of the nodes: how large is each, why, and which machines come and go?
import { h } from '../dom.js'
import { findingList, findingsAbout } from '../findings.js'
import { table } from '../parts.js'
import { read, state } from '../store.js'
import { ago, count, sentence } from '../words.js'

/**
 * @typedef {{ id: string, pool: string, zone?: string, state: string, since: string, reason?: string, error?: string }} Machine
 * @typedef {{ at: string, from: number, to: number, reasons?: string[] }} Decision
 * @typedef {object} Pool
 * @property {string} name
 * @property {number} min
 * @property {number} max
 * @property {string[]} [zones]
 * @property {boolean} [suspended]
 * @property {boolean} [deleting]
 * @property {{ nodes: number, joining: number, leaving: number }} counts
 * @property {Machine[]} machines
 * @property {{ waiting?: string[], providerError?: string, decisions?: Decision[] }} [status]
 */

/**
 * The pools with their machines; none while that is unknown.
 * @returns {Pool[]}
 */
const allPools = () => read('/v1/pools').value?.items ?? []

/**
 * The name of a node's pool, if it has one.
 * @param {string} node
 */
export const poolOf = node => allPools().find(p => p.machines.some(m => m.id === node))?.name

/** Draws the pools, and their machines that are not simply nodes; nothing without pools. */
export function poolSection() {
  const pools = allPools()
  if (pools.length === 0) return false

  const moving = pools.flatMap(p => p.machines).filter(m => m.state !== 'joined')
  return h('section', { key: 'pools' }, h('h2', null, 'Node pools'),
    findingList(findingsAbout(state, ['pool'])),
    table('Node pools', ['Pool', 'Size', 'Limits', 'Last change', 'Waiting for'], pools.map(poolRow)),
    moving.length > 0 && h('section', null, h('h2', null, 'Machines joining or leaving'),
      table('Machines joining or leaving', ['Machine', 'Pool', 'State', 'Reason'], moving.map(machineRow))))
}

/** @param {Pool} p */
function poolRow(p) {
  const { nodes, joining, leaving } = p.counts
  const size = [count(nodes, 'node'), joining && `${joining} joining`, leaving && `${leaving} leaving`]
  const notes = [p.zones && 'zone ' + p.zones.join(', '), p.suspended && 'suspended', p.deleting && 'being deleted']
  const waiting = [...p.status?.waiting ?? [], p.status?.providerError]
  const last = p.status?.decisions?.[0]

  return h('tr', { key: p.name },
    h('th', { scope: 'row', class: 'wraps' }, p.name, h('small', null, notes.filter(Boolean).join(' · '))),
    h('td', null, size.filter(Boolean).join(', ')),
    h('td', null, `${p.min} to ${p.max}`),
    h('td', { class: 'wraps wider' }, last ? [`${last.from} → ${last.to}, ${age(last.at)} ago`, h('small', null, lines(last.reasons))] : '–'),
    h('td', { class: 'wraps wider' }, lines(waiting) || '–'))
}

/** @param {Machine} m */
function machineRow(m) {
  return h('tr', { key: m.id },
    h('th', { scope: 'row', class: 'wraps' }, m.id, m.zone && h('small', null, 'zone ' + m.zone)),
    h('td', null, m.pool),
    h('td', { class: 'wraps' }, m.state, h('small', null, `for ${age(m.since)}`)),
    h('td', { class: 'wraps wider' }, lines([m.reason, m.error]) || '–'))
}

/** @param {string} time */
const age = time => ago(time).replace('now', 'a moment')

/** @param {(string | undefined)[]} texts */
const lines = (texts = []) => sentence(texts.filter(Boolean).join('; '))
