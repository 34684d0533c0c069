// What nodes and instances use, as their nodes measure it, beside what is reserved.
import { h } from '../dom.js'
import { read } from '../store.js'
import { num } from '../words.js'

/**
 * @typedef {{ cpu?: number, memoryMiB?: number }} Resources
 * @typedef {{ cpu: number, cpuTotal: number, memoryBytes: number, memoryTotalBytes: number }} MachineUsage
 * @typedef {{ node: string, resources: Resources, reserved: Resources, measured?: MachineUsage }} NodeUsage
 * @typedef {{ reserved: Resources, measured?: { cpu: number, memoryBytes: number } }} InstanceUsage
 * @typedef {'cpu' | 'memoryMiB'} Resource
 */

const MIB = 2 ** 20

/** The share from which a machine is short of a resource. */
const BUSY = 0.9

/** @type {Record<Resource, (n: number) => string>} */
export const UNITS = {
  cpu: n => `${+n.toFixed(2)} ${n === 1 ? 'core' : 'cores'}`,
  memoryMiB: n => n >= 1024 ? `${num(n / 1024)} GiB` : `${num(n)} MiB`,
}

/**
 * Draws a share as a bar.
 * @param {number} share
 */
export const bar = share => h('svg', { class: 'room', 'aria-hidden': 'true' }, h('rect', { width: `${Math.round(100 * share) || 0}%`, height: '100%' }))

/** @returns {NodeUsage[]} */
export const nodeUsage = () => read('/v1/usage/nodes?limit=1000', { every: 5000 }).value?.items ?? []

/**
 * Returns what no instance has reserved on a node; NaN if that is unknown.
 * @param {NodeUsage | undefined} usage
 * @param {Resource} what
 */
export const unreserved = (usage, what) => usage ? Math.max(0, (usage.resources[what] ?? 0) - (usage.reserved[what] ?? 0)) : NaN

/**
 * Draws what a node's machine uses of a resource, and below it what is unreserved.
 * @param {NodeUsage | undefined} usage
 * @param {Resource} what
 */
export function machineUse(usage, what) {
  if (!usage) return '–'

  const unit = UNITS[what]
  const left = h('small', { class: 'unreserved' }, `${unit(unreserved(usage, what))} unreserved`)
  const m = usage.measured
  if (!m) return ['not measured', left]

  const [used, total] = what === 'cpu' ? [m.cpu, m.cpuTotal] : [m.memoryBytes / MIB, m.memoryTotalBytes / MIB]
  return [h('span', { class: used > BUSY * total ? 'short' : null }, unit(used)), h('small', null, ` of ${unit(total)}`), bar(used / total), left]
}

/**
 * Says what a running instance uses, by the terms of its page.
 * @param {string} id
 * @returns {Record<string, string>}
 */
export function instanceUse(id) {
  /** @type {InstanceUsage | undefined} */
  const usage = read('/v1/usage/instances?id=' + encodeURIComponent(id)).value?.items[0]
  const m = usage?.measured
  if (!usage || !m) return {}

  const describe = (/** @type {Resource} */ what, /** @type {number} */ used) => {
    const reserved = usage.reserved[what]
    return UNITS[what](used) + (reserved ? ` of ${UNITS[what](reserved)} reserved` : ', none reserved')
  }
  return { 'CPU used': describe('cpu', m.cpu), 'Memory used': describe('memoryMiB', m.memoryBytes / MIB) }
}
