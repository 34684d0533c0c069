// Judges the cluster: is everything fine, and if not, what is wrong, since
// when, and what is being done? Pure, so that it can be tested without a page.
import { memo } from './memo.js'
import { ago, count, names, now, num, sentence } from './words.js'

const silent = memo(members => new Set(members.filter(m => m.status !== 'alive' && m.status !== 'left').map(m => m.name)))
const byGroup = memo(instances => Map.groupBy(instances, i => i.group))

/** The nodes that gossip does not reach; what they run is not known. */
export const unreachable = state => silent(state.cluster.members)

export const instancesOf = (state, group) => byGroup(state.instances).get(group) ?? []

/** How a group stands. An instance on a node that is out of reach counts as nothing. */
export function tally(group, state) {
  const down = unreachable(state)
  const t = { healthy: 0, unhealthy: 0, coming: 0, leaving: 0 }
  for (const i of instancesOf(state, group.name)) {
    if (down.has(i.node)) continue
    if (i.state === 'running') t[i.health === 'unknown' ? 'coming' : i.health]++
    else if (i.state === 'planned' || i.state === 'starting') t.coming++
    else if (i.state === 'draining' || i.state === 'stopping') t.leaving++
  }
  return t
}

/**
 * The worst problem comes first, the others are in more. Levels: "bad" hurts
 * users now, "watch" may after one more failure, "ok" does not.
 */
export function judge(state) {
  const found = [...ofTraffic(state), ...ofCluster(state), ...state.groups.flatMap(g => ofGroup(g, state)), ...ofNodes(state), ...ofRollouts(state)]
  const [worst, ...more] = ['bad', 'watch', 'ok'].flatMap(level => found.filter(p => p.level === level))
  if (!worst && state.groups.length === 0) return { level: 'ok', title: 'Cluster is healthy', detail: 'No groups yet.', more: [] }
  if (!worst) return { level: 'ok', title: 'Cluster is healthy', detail: 'All groups are at their desired size' + (state.traffic.now?.errors === 0 ? ', and no requests are failing.' : '.'), more: [] }
  if (worst.level === 'ok' && more.length > 2) return { level: 'ok', title: 'Cluster is healthy', detail: `${new Set([worst, ...more].map(p => p.href)).size} groups are scaling or rolling out.`, more: [] }
  if (worst.level === 'ok') return { level: 'ok', title: 'Cluster is healthy', detail: names([worst, ...more].map(p => p.title)) + '.', more: [] }
  const step = state.traffic.now // says something only when it was read after the trouble began
  const answered = worst.level === 'watch' && step?.errors === 0 && step.at > (worst.since ?? 0)
  return { ...worst, title: worst.title + (answered ? `. ${worst.answered ?? 'Requests are succeeding.'}` : ''), more: more.filter(p => p.level !== 'ok') }
}

function ofCluster(state) {
  const { leader, members, quorum } = state.cluster
  const found = []
  if (!leader) {
    found.push({ level: 'bad', title: 'Cluster has no leader', detail: 'Traffic is still served, but changes and instance replacements are blocked until a leader is elected.' })
  }
  for (const name of unreachable(state)) {
    const { status, lastContactMs } = members.find(m => m.name === name)
    const since = now() - lastContactMs
    found.push({
      level: 'watch', title: `${name} ${status === 'dead' ? 'is down' : 'is unreachable'}`, answered: 'The other nodes are serving all requests.', since, href: '/ui/nodes#' + name,
      detail: `No contact for ${ago(since).replace('now', 'a moment')}. ${fate(name, state)}`,
    })
  }
  if (leader && quorum.canLose === 0 && quorum.voters > 1) {
    found.push({ level: 'watch', title: 'Quorum is at risk', detail: `${quorum.healthy} of ${quorum.voters} voters are healthy. One more failure will block all changes.` })
  }
  return found
}

/** What became of the instances of a node that is gone. */
function fate(node, state) {
  const waiting = state.instances.filter(i => i.node === node && !['stopped', 'failed', 'lost'].includes(i.state)).length
  if (waiting) return `${count(waiting, 'instance')} on it will be replaced once the leader marks the node as down.`
  const missing = state.groups.reduce((n, g) => n + Math.max(0, g.desired - tally(g, state).healthy), 0)
  return missing ? `Its instances are being replaced (${missing} remaining).` : 'All groups are at their desired size on the other nodes.'
}

function ofGroup(group, state) {
  const t = tally(group, state)
  const missing = group.desired - t.healthy
  const href = '/ui/groups/' + group.name
  const told = state.problems.find(p => p.kind === 'group' && p.name === group.name)
  if (group.deleting) return []
  if (missing <= 0) return told ? [{ level: 'watch', title: sentence(told.message), detail: sentence(told.hint), href }] : []
  const lacking = missing - t.unhealthy - t.coming
  const why = told?.message.split(': ').slice(1).join(': ')
  const counts = names([t.unhealthy && `${t.unhealthy} unhealthy`, t.coming && `${t.coming} starting`, lacking > 0 && `${lacking} awaiting placement`].filter(Boolean))
  const detail = [counts, why].filter(Boolean).join('. ')
  if (t.healthy === 0) return [{ level: 'bad', title: `${group.name} has no healthy instances`, detail, href }]
  if (t.unhealthy || told) return [{ level: 'watch', title: `${group.name} has ${t.healthy} of ${group.desired} instances healthy`, detail, href }]
  return unreachable(state).size ? [] : [{ level: 'ok', title: `${group.name} is scaling out to ${group.desired}`, detail, href }]
}

/** Rollouts under way, which explain instances above a group's size. The nodes tell of those that need a person. */
const ofRollouts = ({ rollouts }) => rollouts.filter(r => r.from && !r.endedAt).map(r => {
  const does = r.state === 'rolling_back' ? `is rolling back to v${r.from.version}` : r.state === 'paused' ? `has a paused rollout of v${r.to.version}`
    : r.share ? `is sending ${r.share}% of its traffic to v${r.to.version}` : `is rolling out v${r.to.version}`
  return { level: 'ok', title: `${r.group} ${does}`, href: '/ui/groups/' + r.group }
})

// The kinds of problems that are judged above, in the page's own words, or that the bar tells.
const JUDGED = ['no_leader', 'quorum', 'group', 'old_answer']

/** All other problems that the nodes tell, also those of a kind that is newer than this page; and how calmly the nodes are led. */
function ofNodes(state) {
  const { problems, elections } = state
  const told = problems.filter(p => !JUDGED.includes(p.kind) && !(p.kind === 'node' && unreachable(state).has(p.name))).map(p => ({
    level: 'watch', title: sentence(p.message), detail: sentence(p.hint), since: Date.parse(p.since) || 0,
    ...p.kind === 'keyspace' && { level: 'bad', href: '/ui/keyspaces/' + p.name },
  }))
  const recent = elections.filter(e => now() - Date.parse(e.at) < 600_000).length
  if (recent > 3) told.push({ level: 'watch', title: `${recent} leader elections in the last 10 minutes`, detail: 'Writes pause during each election. The usual cause is an overloaded machine or network.', href: '/ui/events' })
  return told
}

function ofTraffic({ traffic }) {
  return Object.entries(traffic.now?.groups ?? {}).flatMap(([group, { requests, errors }]) => {
    const part = errors / requests
    if (!(part > 0.01)) return []
    return [{ level: 'bad', title: `${num(100 * part)}% of requests to ${group} are failing`, detail: `${num(errors)} of ${num(requests)} requests/s get an error or no response.`, href: '/ui/groups/' + group }]
  })
}
