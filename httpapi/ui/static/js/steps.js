// The last hour of traffic, put together from the answers of /v1/traffic.

const HOUR = 3600_000
const FIGURES = ['requests', 'errors', 'p50Ms', 'p99Ms', 'healthy']

/** Adds new steps to t. Of a step that is told twice, the telling with more requests knows more nodes. */
export function addSteps(t, news) {
  t.missing = news.missing
  if (news.at.length === 0) return
  const end = t.at.findLastIndex(at => at < news.at[0]) + 1 // the steps before it stay as they are
  const tail = [...new Set([...t.at.slice(end), ...news.at])].sort((a, b) => a - b)
  const places = tail.map(at => [t.at.indexOf(at, end), news.at.indexOf(at)])
  const first = Math.max(0, end + tail.length - HOUR / news.stepMs)
  const join = (old, added) => (old ?? Array(end).fill(null)).slice(first, end).concat(added)
  const groups = Object.create(null), now = { at: tail.at(-1), requests: 0, errors: 0, groups: {}, nodes: news.nodes, instances: news.instances }
  for (const name of new Set([...Object.keys(t.groups), ...Object.keys(news.groups)])) {
    const old = t.groups[name], fresh = news.groups[name]
    if (!fresh && FIGURES.every(f => old[f].every(v => v === null))) continue // deleted an hour ago
    const told = places.map(([i, k]) => k < 0 || old?.requests?.[i] > (fresh?.requests?.[k] ?? 0) ? [old, i] : [fresh, k])
    groups[name] = Object.fromEntries(FIGURES.map(f => [f, join(old?.[f], told.map(([g, i]) => g?.[f]?.[i] ?? null))]))
    now.groups[name] = Object.fromEntries(FIGURES.map(f => [f, groups[name][f].at(-1)]))
    now.requests += now.groups[name].requests ?? 0
    now.errors += now.groups[name].errors ?? 0
  }
  Object.assign(t, { at: join(t.at, tail), groups, now })
}
