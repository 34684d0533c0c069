// Healthy instances against the desired size. A rollout can run more instances
// than are desired, and "20 of 16" would look like a bug, so the surplus is explained.
import { completed, instancesOf, tally, unreachable, wanted } from './judge.js'
import { num } from './words.js'

/**
 * @typedef {{ name: string, desired: number }} Group
 * @typedef {{ template: string, version: number, rollout?: number, secretsAt?: number }} Release
 * @typedef {Release & { node: string, state: string, health: string, baselineOf?: number }} Instance
 * @typedef {{ id: number, group: string, to: Release, endedAt?: string, shares?: number[], passed?: number, watch?: { state: string } }} Rollout
 * @typedef {{ rollouts: Rollout[] }} State the store's state, with the newest rollout of each group
 */

/** @type {(keyof Release)[]} */
const RELEASE_FIELDS = ['template', 'version', 'rollout', 'secretsAt']

/**
 * Counts the healthy canary and baseline instances of a rollout; 0 unless it is at a canary step.
 * @param {Rollout} rollout
 * @param {State} state
 */
function countCanaries(rollout, state) {
  const share = rollout.shares?.[rollout.passed ?? 0] ?? 100
  if (share === 100) return 0

  /** @type {Instance[]} */
  const instances = instancesOf(state, rollout.group)

  return instances
    .filter(i => i.state === 'running' && i.health === 'healthy' && !unreachable(state).has(i.node))
    .filter(i => i.baselineOf === rollout.id || RELEASE_FIELDS.every(field => i[field] === rollout.to[field]))
    .length
}

/**
 * Sums up groups. The detail follows the number of healthy instances: it is "of 16", or,
 * if hasSurplus, like "(16 desired, 4 for a canary)".
 * @param {Group[]} groups
 * @param {State} state
 * @returns {{ healthy: number, hasSurplus: boolean, detail: string }}
 */
export function health(groups, state) {
  const total = { healthy: 0, desired: 0, completed: 0, canary: 0, rollout: 0 }

  for (const group of groups) {
    const { healthy } = tally(group, state)
    total.healthy += healthy
    total.desired += wanted(group)
    total.completed += completed(group)

    const surplus = healthy - wanted(group)
    if (surplus <= 0) continue

    const rollout = state.rollouts.find(r => r.group === group.name && (!r.endedAt || r.watch?.state === 'comparing'))
    if (!rollout) continue

    const canaries = Math.min(surplus, countCanaries(rollout, state))
    total.canary += canaries
    total.rollout += surplus - canaries
  }

  const notes = [`${num(total.desired)} desired`]
  if (total.canary > 0) notes.push(`${num(total.canary)} for a canary`)
  if (total.rollout > 0) notes.push(`${num(total.rollout)} for a rollout`)

  const hasSurplus = total.healthy > total.desired || notes.length > 1
  if (groups.length === 1 && total.completed > 0 && total.desired === 0 && !hasSurplus) return { healthy: 0, hasSurplus: true, detail: '(completed)' }
  return { healthy: total.healthy, hasSurplus, detail: hasSurplus ? `(${notes.join(', ')})` : `of ${num(total.desired)}` }
}
