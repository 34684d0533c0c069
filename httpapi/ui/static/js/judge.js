// Sums up the cluster: the findings of /v1/status or, without any, what is in progress.
// Pure, so that it can be tested without a page.
import { findings, isAbsence } from './diagnosis.js'
import { memo } from './memo.js'
import { names } from './words.js'

const silent = memo(members => memo(nodes => new Set([
  ...members.filter(m => m.status !== 'alive' && m.status !== 'left').map(m => m.name),
  ...nodes.filter(n => n.state === 'down').map(n => n.name),
])))
const byGroup = memo(instances => Map.groupBy(instances, i => i.group))

/** The nodes that are down, or that gossip does not reach; what they run is not known. */
export const unreachable = state => silent(state.cluster.members)(state.nodes)

export const instancesOf = (state, group) => byGroup(state.instances).get(group) ?? []

/** The instances of a group's release that have exited with status 0, and are not replaced. */
export function completed(group) {
  const isOwn = ['template', 'version', 'rollout', 'secretsAt'].every(field => group.completed?.release[field] === group[field])
  return isOwn ? group.completed?.count ?? 0 : 0
}

/** How many instances of a group should be running. */
export const wanted = group => Math.max(0, group.desired - completed(group))

/** How a group stands. An instance on a node that is out of reach is unknown, whatever its row says. */
export function tally(group, state) {
  const down = unreachable(state)
  const t = { healthy: 0, unhealthy: 0, coming: 0, leaving: 0, unknown: 0 }
  for (const i of instancesOf(state, group.name)) {
    if (['stopped', 'failed', 'lost'].includes(i.state)) continue
    if (down.has(i.node)) t.unknown++
    else if (i.state === 'running') t[i.health === 'unknown' ? 'coming' : i.health]++
    else if (i.state === 'planned' || i.state === 'starting') t.coming++
    else if (i.state === 'draining' || i.state === 'stopping') t.leaving++
  }
  return t
}

/** The first lines of the overview, and all findings, the worst first. Levels: "bad" is a problem, "watch" a warning, "ok" neither. */
export function judge(state) {
  const found = findings(state), [worst, ...more] = found
  if (!worst) return { level: 'ok', title: 'Cluster is healthy', detail: progress(state), found }

  const step = state.traffic.now // says something only when it was read after the trouble began
  const isServing = ['node', 'state', 'quorum'].includes(worst.kind) && step?.errors === 0 && step.at > worst.since
  const said = titleOf(worst, more)
  return { level: worst.level, href: worst.href, title: said + (isServing ? '. Requests are succeeding.' : ''), said, found }
}

/** The title of the worst finding. If that is an absent node, it also names the others that are absent in the same way. */
function titleOf(worst, more) {
  const absent = isAbsence(worst) ? [worst, ...more.filter(f => f.code === worst.code)].map(f => f.name) : []
  if (absent.length < 2) return worst.title

  const named = absent.length > 4 ? [...absent.slice(0, 3), `${absent.length - 3} more`] : absent
  return `Nodes ${names(named)} are ${worst.code === 'node_down' ? 'down' : 'unreachable'}`
}

/** What a healthy cluster is doing. */
function progress(state) {
  if (state.groups.length === 0) return 'No groups yet.'

  const growing = state.groups.filter(g => !g.deleting && tally(g, state).healthy < wanted(g))
  const rollouts = state.rollouts.filter(r => r.from && (!r.endedAt || r.watch?.state === 'comparing'))
  const changes = [...growing.map(g => `${g.name} is scaling out to ${g.desired}`), ...rollouts.map(describeRollout)]

  if (changes.length > 3) return `${new Set([...growing.map(g => g.name), ...rollouts.map(r => r.group)]).size} groups are scaling or rolling out.`
  if (changes.length > 0) return names(changes) + '.'
  return 'All groups are at their desired size' + (state.traffic.now?.errors === 0 ? ', and no requests are failing.' : '.')
}

function describeRollout(r) {
  if (r.endedAt) return `${r.group} is comparing v${r.to.version} with v${r.from.version}`
  if (r.state === 'rolling_back') return `${r.group} is rolling back to v${r.from.version}`
  if (r.state === 'paused') return `${r.group} has a paused rollout of v${r.to.version}`
  if (r.share) return `${r.group} is sending ${r.share}% of its traffic to v${r.to.version}`
  return `${r.group} is rolling out v${r.to.version}`
}
