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
  if (!worst && state.groups.length === 0) return { level: 'ok', title: 'All is well', detail: 'There is no group yet, so nothing runs.', more: [] }
  if (!worst) return { level: 'ok', title: 'All is well', detail: 'Every group has its size' + (state.traffic.now?.errors === 0 ? ', and no request fails.' : '.'), more: [] }
  if (worst.level === 'ok' && more.length > 2) return { level: 'ok', title: 'All is well', detail: `${new Set([worst, ...more].map(p => p.href)).size} groups are changing.`, more: [] }
  if (worst.level === 'ok') return { level: 'ok', title: 'All is well', detail: names([worst, ...more].map(p => p.title)) + '.', more: [] }
  const step = state.traffic.now // says something only when it was read after the trouble began
  const answered = worst.level === 'watch' && step?.errors === 0 && step.at > (worst.since ?? 0)
  return { ...worst, title: worst.title + (answered ? `. ${worst.answered ?? 'Requests are answered.'}` : ''), more: more.filter(p => p.level !== 'ok') }
}

function ofCluster(state) {
  const { leader, members, quorum } = state.cluster
  const found = []
  if (!leader) {
    found.push({ level: 'bad', title: 'There is no leader', detail: 'Traffic goes on, but nothing can be changed or replaced until one is elected.' })
  }
  for (const name of unreachable(state)) {
    const { status, lastContactMs } = members.find(m => m.name === name)
    const since = now() - lastContactMs
    found.push({
      level: 'watch', title: `${name} ${status === 'dead' ? 'is down' : 'does not answer'}`, answered: 'The others answer all requests.', since, href: '/ui/nodes#' + name,
      detail: `Silent for ${ago(since)}. ${fate(name, state)}`,
    })
  }
  if (leader && quorum.canLose === 0 && quorum.voters > 1) {
    found.push({ level: 'watch', title: 'One more failure stops all changes', detail: `${quorum.healthy} of ${quorum.voters} voters are healthy, the fewest that can decide.` })
  }
  return found
}

/** What became of the instances of a node that is gone. */
function fate(node, state) {
  const waiting = state.instances.filter(i => i.node === node && !['stopped', 'failed', 'lost'].includes(i.state)).length
  if (waiting) return `${count(waiting, 'instance')} on it cannot be reached, and will be replaced when the leader gives it up.`
  const missing = state.groups.reduce((n, g) => n + Math.max(0, g.desired - tally(g, state).healthy), 0)
  return missing ? `Its instances are being replaced, ${missing} to go.` : 'What it ran, runs elsewhere.'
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
  const counts = names([t.unhealthy && `${t.unhealthy} unhealthy`, t.coming && `${t.coming} starting`, lacking > 0 && `${lacking} not placed yet`].filter(Boolean))
  const detail = [counts, why].filter(Boolean).join('. ')
  if (t.healthy === 0) return [{ level: 'bad', title: `${group.name} has no healthy instance`, detail, href }]
  if (t.unhealthy || told) return [{ level: 'watch', title: `${group.name} has ${t.healthy} of ${group.desired} instances`, detail, href }]
  return unreachable(state).size ? [] : [{ level: 'ok', title: `${group.name} grows to ${group.desired}`, detail, href }]
}

/** Rollouts under way, which explain instances above a group's size. The nodes tell of those that need a person. */
const ofRollouts = ({ rollouts }) => rollouts.filter(r => r.from && !r.endedAt).map(r => {
  const does = r.state === 'rolling_back' ? `goes back to v${r.from.version}` : r.state === 'paused' ? `is paused on its way to v${r.to.version}`
    : r.share ? `gives v${r.to.version} ${r.share} % of its traffic` : `moves to v${r.to.version}`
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
  if (recent > 3) told.push({ level: 'watch', title: `${recent} elections of a leader in 10 minutes`, detail: 'Changes wait during each. The usual cause is a machine or a network with too much to do.', href: '/ui/events' })
  return told
}

function ofTraffic({ traffic }) {
  return Object.entries(traffic.now?.groups ?? {}).flatMap(([group, { requests, errors }]) => {
    const part = errors / requests
    if (!(part > 0.01)) return []
    return [{ level: 'bad', title: `${num(100 * part)} % of ${group}'s requests fail`, detail: `${num(errors)} of ${num(requests)} a second get an error, or no answer.`, href: '/ui/groups/' + group }]
  })
}
