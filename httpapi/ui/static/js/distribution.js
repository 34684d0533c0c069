// The line-up's rows of shard maps and sticky sessions: how many each node serves. They are
// counts, so a row of 16,384 shards is no larger than a row of one.
import { h } from './dom.js'
import { FRESH } from './failover.js'
import { keptBy, worst } from './keyspaces/words.js'
import { changesOf, movedCount, movesOf, netMove, sum } from './moves.js'
import { count, now, num } from './words.js'

/**
 * @typedef {import('./moves.js').Move} Move
 * @typedef {import('./moves.js').Moves} Moves
 * @typedef {Record<string, number>} ByNode
 * @typedef {{ name: string, shards: number, moving: number, short: number, unavailable: number }} KeyspaceSummary
 * @typedef {{ name: string, sessions?: number, orphaned?: number, byNode?: ByNode }} StickyGroup
 * @typedef {{ keyspaces?: KeyspaceSummary[], shardsByNode?: Record<string, ByNode>, stickyGroups?: StickyGroup[] }} Summary
 * @typedef {{ name: string, service?: { stickiness?: { strategy?: string } } }} Group
 * @typedef {{ summary: Summary, keyspaces: { name: string, durable?: string }[], groups: Group[], moves: Moves }} State
 * @typedef {{ name: string, zone: string, class: string, has: Set<string> }} Column
 * @typedef {{ name: string, href: string, total?: number, byNode?: ByNode, remark?: string, tone?: string, history: Move[] }} Row
 * @typedef {(...content: unknown[]) => unknown} Note draws a row across the whole table
 */

const ROWS = 5 // of each kind

const isFresh = (/** @type {Move} */ move) => now() - move.at < FRESH

/**
 * Returns the items that get a row. The status lists those with problems first. If all fit, they keep the order of their names.
 * @template {{ name: string }} T
 * @param {T[]} items
 */
const shown = items => items.length > ROWS ? items.slice(0, ROWS) : [...items].sort((a, b) => a.name < b.name ? -1 : 1)

/**
 * Draws two bodies for the line-up's table.
 * @param {State} state
 * @param {Column[]} columns
 * @param {Note} note
 */
export const distribution = (state, columns, note) => [shardMaps(state, columns, note), stickySessions(state, columns, note)]

/**
 * @param {State} state
 * @param {Column[]} columns
 * @param {Note} note
 */
function shardMaps({ summary, keyspaces, groups, moves }, columns, note) {
  const troubleOf = (/** @type {KeyspaceSummary} */ k) => worst({ ...k, leaderless: k.unavailable })
  const hasNews = (/** @type {KeyspaceSummary} */ k) => Boolean(troubleOf(k)) || movesOf(moves, 'shard', k.name).some(isFresh)

  // A durable service is one row, that of its group. Its two keyspaces get rows only while something happens to their shards.
  const ofServices = new Set(keyspaces.filter(k => k.durable && groups.some(g => g.name === k.durable)).map(k => k.name))
  const listed = (summary.keyspaces ?? []).filter(k => !ofServices.has(k.name) || hasNews(k))

  const rows = shown([...listed.filter(hasNews), ...listed.filter(k => !hasNews(k))]).map(k => {
    const trouble = troubleOf(k)
    const settings = keyspaces.find(({ name }) => name === k.name)
    const remark = trouble ? `${num(trouble.n)} ${trouble.text}` : settings && keptBy(settings)
    const history = movesOf(moves, 'shard', k.name)

    return row({ name: k.name, href: '/ui/keyspaces/' + k.name, total: k.shards, byNode: summary.shardsByNode?.[k.name], remark, tone: trouble?.tone, history }, columns)
  })
  const more = keyspaces.length - rows.length

  return h('tbody', { id: 'shard-maps' }, heading('Shard map', 'Shards', columns), rows,
    keyspaces.length === 0 && note('No keyspaces yet. Create one: ', h('code', null, 'paceline keyspace create orders')),
    more > 0 && note(h('a', { href: '/ui/keyspaces' }, rows.length > 0 ? count(more, 'more keyspace') : count(more, 'keyspace') + ' of durable services')))
}

/**
 * @param {State} state
 * @param {Column[]} columns
 * @param {Note} note
 */
function stickySessions({ summary, groups, moves }, columns, note) {
  const sticky = groups.filter(g => g.service?.stickiness?.strategy === 'sticky')

  /** @type {StickyGroup[]} */
  const listed = summary.stickyGroups ?? sticky // the status may not have the first sticky group yet
  const rows = shown(listed).map(g => {
    const trouble = g.orphaned ? { remark: `${num(g.orphaned)} waiting for a new instance`, tone: 'short' } : {}
    const history = movesOf(moves, 'session', g.name)

    return row({ name: g.name, href: `/ui/groups/${g.name}/sessions`, total: g.sessions, byNode: g.byNode, history, ...trouble }, columns)
  })
  const more = sticky.length - rows.length

  return h('tbody', { id: 'sticky-sessions' }, heading('Sticky group', 'Sessions', columns), rows,
    rows.length === 0 && note('No sticky sessions yet. Enable them: ', h('code', null, 'paceline group update GROUP --route --sessions sticky')),
    more > 0 && note(`${count(more, 'more group')}; see each group's Sessions tab`))
}

/**
 * @param {string} kind
 * @param {string} unit
 * @param {Column[]} columns
 */
const heading = (kind, unit, columns) => h('tr', { class: 'heading' },
  h('th', { scope: 'rowgroup' }, kind), h('th', { scope: 'col', class: 'n' }, unit),
  columns.map(c => h('td', { class: 'cell ' + c.class })), h('td', { colspan: 3 }))

/**
 * @param {Row} row
 * @param {Column[]} columns
 */
function row({ name, href, total, byNode, remark, tone, history }, columns) {
  const move = netMove(history.filter(isFresh))
  const counts = byColumn(Object.entries(byNode ?? {}), columns)
  const changes = byColumn(move ? [...changesOf(move)] : [], columns)
  const moved = move ? movedCount(move) : 0
  const whole = Math.max(total ?? 0, ...counts) // with multi replication, a zone can have a shard twice

  return h('tr', { key: name },
    h('th', { scope: 'row' }, h('a', { href, title: name, 'data-row': '' }, name)),
    h('td', { class: 'n size' }, h('b', { class: tone }, num(total))),
    columns.map((c, i) => h('td', { key: c.name + c.zone, class: 'cell ' + c.class }, byNode ? share(counts[i], whole, changes[i]) : '–')),
    h('td', { class: 'n remark', colspan: 3 }, moved > 0 && [h('span', { class: 'news' }, `${num(moved)} moved`), remark && ', '], h('span', { class: tone }, remark)))
}

/**
 * @param {[node: string, n: number][]} counts
 * @param {Column[]} columns
 */
const byColumn = (counts, columns) => columns.map(c => sum(counts.filter(([node]) => c.has.has(node)).map(([, n]) => n)))

/**
 * Draws a count and its bar; nothing for zero, like a cell without instances. What has just come or gone is a part of the bar.
 * @param {number} part
 * @param {number} whole
 * @param {number} change
 */
function share(part, whole, change) {
  if (part === 0 && change === 0) return false

  const percent = (/** @type {number} */ n) => `${100 * n / Math.max(1, whole)}%`
  const stayed = Math.max(0, part - Math.max(0, change))

  return h('div', { class: 'share' },
    h('span', null, num(part), change !== 0 && h('small', { class: 'news' }, change > 0 ? '+' : '−', num(Math.abs(change)))),
    h('svg', { 'aria-hidden': 'true' },
      h('rect', { class: change < 0 ? 'went' : 'came', width: percent(change === 0 ? 0 : stayed + Math.abs(change)), height: 8, rx: 2 }),
      h('rect', { width: percent(stayed), height: 8, rx: 2 })))
}
