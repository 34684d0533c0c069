// Gives the sample group traffic, so that its charts fill and its policy acts. The page may not call the proxy, so a run of the group does.
import { act } from './act.js'
import { h } from './dom.js'
import { runAct } from './group/runs.js'
import { pathOf } from './group/shared.js'
import { HOST, NAME, isOutage } from './sample.js'
import { read, state } from './store.js'

/**
 * @typedef {{ name: string, deleting?: boolean, service?: { hosts?: string[] } }} Group
 * @typedef {{ id: number, command?: string[], endedAt?: string }} Run
 */

const COMMAND = ['@sample', 'load', HOST]

/** @param {Group} g */
const isSample = g => g.name === NAME && !g.deleting && Boolean(g.service?.hosts?.includes(HOST))

/** @param {Run} run */
const isSending = run => !run.endedAt && COMMAND.every((word, k) => run.command?.[k] === word)

/**
 * Draws the button that starts or stops the traffic; false if the sample is not among the groups.
 * @param {Group[]} groups
 */
export function sampleTraffic(groups) {
  const g = groups.find(isSample)
  if (!g) return false

  /** @type {Run[]} */
  const runs = read(pathOf(g, 'runs')).value?.items ?? []
  const run = runs.find(isSending)
  if (run) return runAct(g, run.id, 'stop', 'Stop traffic', 'The sample will get no more requests, and its policy will scale it in.')
  return !isOutage() && start(g)
}

/** @param {Group} g */
function start(g) {
  /** @type {{ traffic?: string }[]} */
  const nodes = state.nodes
  const command = [...COMMAND, ...nodes.flatMap(n => n.traffic ?? [])]

  return act({
    route: 'start-run', group: g.name, label: 'Send traffic', title: `Send traffic to ${g.name}`,
    says: () => h('p', null, `For five minutes, a run on one of the nodes will send 100 requests per second to ${g.name}. Its policy will add instances, and new sessions will spread over them.`),
    request: () => ({ method: 'POST', path: pathOf(g, 'runs'), body: { command }, cli: ['run', g.name, '--', ...command] }),
  })
}
