// What nodes and instances use, as their nodes measure it, beside what is reserved.
import { h } from '../dom.js'
import { memo } from '../memo.js'
import { read, state } from '../store.js'
import { bytes, num } from '../words.js'

/**
 * @typedef {{ cpu?: number, memoryMiB?: number, storageGiB?: number }} Resources
 * @typedef {{
 *   cpu: number, cpuTotal: number, memoryBytes: number, memoryTotalBytes: number,
 *   diskBytes?: number, diskTotalBytes?: number, dockerDiskBytes?: number, dockerDiskTotalBytes?: number,
 * }} MachineUsage
 * @typedef {{ node: string, resources: Resources, reserved: Resources, measured?: MachineUsage }} NodeUsage
 * @typedef {{ cpu: number, memoryBytes: number, openFiles?: number, openFilesLimit?: number }} ProcessUsage
 * @typedef {{ instance: string, reserved: Resources, measured?: ProcessUsage }} InstanceUsage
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
  return [gauge(used, total, unit), left]
}

/**
 * @param {number} used
 * @param {number} total
 * @param {(n: number) => string} unit
 */
const gauge = (used, total, unit) =>
  [h('span', { class: used > BUSY * total ? 'short' : null }, unit(used)), h('small', null, ` of ${unit(total)}`), bar(used / total)]

/**
 * Draws how full a node's disk is, and below it what instances reserve.
 * @param {NodeUsage | undefined} usage
 */
export function diskUse(usage) {
  if (!usage) return '–'

  const { diskBytes, diskTotalBytes } = usage.measured ?? {}
  return [fullness(diskBytes, diskTotalBytes) || 'not measured', h('small', { class: 'unreserved' }, reservedDisk(usage.reserved))]
}

/**
 * Draws how full the disk with Docker's images is; false if the node cannot see one.
 * @param {NodeUsage | undefined} usage
 */
export const dockerDiskUse = usage => fullness(usage?.measured?.dockerDiskBytes, usage?.measured?.dockerDiskTotalBytes)

/**
 * @param {number} [used]
 * @param {number} [total]
 */
const fullness = (used = 0, total = 0) => total > 0 && gauge(used, total, bytes)

/** @param {Resources} reserved */
const reservedDisk = ({ storageGiB }) => storageGiB ? `${num(storageGiB)} GiB reserved` : 'none reserved'

const byInstance = memo((/** @type {InstanceUsage[]} */ items) => new Map(items.map(u => [u.instance, u])))

/**
 * The usage of the instances of a group or a node, by their IDs.
 * @param {{ group: string } | { node: string } | { id: string }} filter
 * @returns {Map<string, InstanceUsage>}
 */
export const instanceUsage = filter => byInstance(read('/v1/usage/instances?limit=1000&' + new URLSearchParams(filter), { every: 5000 }).value?.items ?? [])

/**
 * Draws what some instances use together, beside what they reserve; "–" unless all of them are measured.
 * @param {(InstanceUsage | undefined)[]} list
 * @param {Resource} what
 */
function instancesUse(list, what) {
  if (list.length === 0) return '–'

  let used = 0
  let reserved = 0
  for (const usage of list) {
    if (!usage?.measured) return '–'
    used += what === 'cpu' ? usage.measured.cpu : usage.measured.memoryBytes / MIB
    reserved += usage.reserved[what] ?? 0
  }

  const unit = UNITS[what]
  return [unit(used), h('small', null, reserved > 0 ? ` of ${unit(reserved)} reserved` : ', none reserved')]
}

/**
 * Draws the cells for the CPU and the memory of some instances.
 * @param {(InstanceUsage | undefined)[]} list
 */
export const instanceCells = list => [h('td', { class: 'n' }, instancesUse(list, 'cpu')), h('td', { class: 'n' }, instancesUse(list, 'memoryMiB'))]

/**
 * Says what a running instance uses, by the terms of its page. Of the disk, only its volumes are measured.
 * @param {{ id: string, group: string }} i
 */
export function instanceUse({ id, group }) {
  const usage = instanceUsage({ id }).get(id)
  if (!usage) return {}

  /** @type {{ group: string, attached?: boolean, bytes?: number }[]} */
  const all = state.volumes
  const isMounted = (/** @type {typeof all[0]} */ v) => v.group === group && Boolean(v.attached)

  /** @type {typeof all} */
  const volumes = all.some(isMounted) ? read(`/v1/volumes?group=${group}`, { every: 10_000 }).value?.items.filter(isMounted) ?? [] : []
  const isMeasured = volumes.length > 0 && volumes.every(v => v.bytes !== undefined)
  const disk = isMeasured ? bytes(volumes.reduce((sum, v) => sum + (v.bytes ?? 0), 0)) : '–'
  const { openFiles = 0, openFilesLimit = 0 } = usage.measured ?? {}

  return {
    'CPU used': instancesUse([usage], 'cpu'),
    'Memory used': instancesUse([usage], 'memoryMiB'),
    'File descriptors': openFilesLimit > 0 && gauge(openFiles, openFilesLimit, String),
    'Disk used by volumes': (volumes.length > 0 || Boolean(usage.reserved.storageGiB)) && [disk, h('small', null, ', ' + reservedDisk(usage.reserved))],
  }
}
