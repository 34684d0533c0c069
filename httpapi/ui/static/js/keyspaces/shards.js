// The tables of a keyspace: shards, moves, and who holds how many.
import { h } from '../dom.js'
import { memo } from '../memo.js'
import { setParams, table } from '../parts.js'
import { instanceLink, paged, strength } from '../traffic/common.js'
import { ago, bytes, count, names, num, sentence } from '../words.js'
import { ownerBand } from './owners.js'
import { TROUBLES, shardLabel, span, start, worst } from './words.js'

const number = text => h('td', { class: 'n' }, text)
const without = (list = [], others = []) => list.filter(item => !others.includes(item))

function place(k, s) {
  if (k.owners) return s.owner ? [instanceLink(s.owner), ` on ${s.node}`] : '–'
  if (k.replication === 'multi' || !s.node) return s.inSync?.join(', ') || '–'
  return [h('b', null, s.node), without(s.inSync, [s.node]).map(node => ', ' + node)]
}

/** Whether a keyspace has request rates. One with owners has them only if their service routes by it. */
export const hasRates = (k, parts) => !k.owners || parts.some(p => p.measured)

export function shards(k, list, chosen, showsRates) {
  const heads = k.owners ? ['Owner', 'Pinned to', ...showsRates ? ['#Requests/s'] : []] : [k.replication === 'multi' ? 'Replicas' : 'Leader, followers', '#Requests/s', '#Keys', '#Data', '#Last access']
  const row = s => {
    const t = worst({ [s.state]: 1 })
    return h('tr', { key: s.shard }, h('th', { scope: 'row' }, shardLabel(s)), h('td', { class: 'none' }, span(k, s)),
      h('td', { class: t?.tone }, t?.text ?? 'healthy'), h('td', null, place(k, s)),
      Boolean(k.owners) && h('td', null, s.pin ? instanceLink(s.pin) : '–'),
      Boolean(k.owners) && showsRates && number(num(s.use?.requests)),
      !k.owners && [num(s.use?.requests), num(s.use?.keys), bytes(s.use?.bytes), s.use?.used ? ago(s.use.used) : '–'].map(number))
  }
  return h('section', { key: 'shards', id: 'shards' },
    h('div', { class: 'lead' }, h('h2', null, chosen ? nameOf(chosen) : list.length ? 'Busiest shards' : 'Shards'),
      chosen && showsRates && h('button', { class: 'act', onclick: () => setParams({ shard: '', shards: '' }) }, 'Show busiest')),
    list.length ? paged('shards', list, 16, page => table('Shards', ['Shard', 'Range', 'State', ...heads], page.map(row)))
      : h('p', { class: 'none' }, 'Select a segment of the shard map to see its shards.'))
}

/** Where a shard comes from and goes to, and how far it is. */
function journey(k, m) {
  if (k.owners) return [...[m.owner, m.next].map(id => id ? instanceLink(id) : '–'), `waiting for the owner to release it (timeout ${k.releaseTimeout})`]
  const coming = without(m.target, m.inSync), leaving = without(m.inSync, m.target)
  if (coming.length === 0) return leaving.length ? [names(leaving), '–', 'copied; removing the old replica'] : [m.node, m.target[0], 'transferring leadership']
  return [names(leaving) || m.node, names(coming), coming.map(node => {
    const has = m.copied?.[node], all = m.use?.keys
    if (has == null || all == null) return h('div', { class: 'short' }, `${has == null ? node : m.node ?? 'its leader'} is not reporting`)
    return h('div', null, h('progress', { max: 1, value: String(all ? Math.min(1, has / all) : 1), 'aria-label': `Shard ${m.shard} on ${node}` }),
      `${num(Math.min(has, all))} of ${num(all)} keys`)
  })]
}

export const moves = (k, map) => map.moving > 0 && h('section', { key: 'moves', id: 'moves' },
  h('h2', null, 'Shard moves ', h('small', null, `${num(map.moving)} remaining`, map.moving > map.moves.length && `, showing the first ${map.moves.length}`)),
  table('Shard moves', ['Shard', 'From', 'To', 'Progress'], map.moves.map(m =>
    h('tr', { key: m.shard }, h('th', { scope: 'row' }, shardLabel(m)), journey(k, m).map(cell => h('td', null, cell))))))

/** The reshard that is under way, or else the last one. */
export const reshard = r => r && h('section', { key: 'reshard', id: 'reshard' }, h('h2', null, r.endedAt ? 'Last reshard' : `Resharding to ${count(r.shards, 'shard')}`),
  h('p', null, r.state === 'copying' && !r.incomplete && [h('progress', { max: r.keys || 1, value: String(r.copied), 'aria-label': 'Keys copied' }), ' '], sentence(r.explanation)))

/** What the keys of all keyspaces take of a node's memory or disk, and its limit. */
function use(used = 0, limit) {
  if (!limit) return number(used ? bytes(used) : '–')
  return number(`${bytes(used)} of ${bytes(limit)}`)
}

export function holders(k, status) {
  const columns = k.owners ? { shards: '#Shards', leaving: '#Outgoing', coming: '#Incoming', pinned: '#Pinned' }
    : { replicas: '#Replicas', ...k.replication === 'multi' ? { behind: '#Lagging' } : { leads: '#Leaders' }, coming: '#Incoming' }
  const hasDisk = status.usage?.diskOnlyBytes > 0
  const row = o => h('tr', { key: o.instance ?? o.node },
    h('th', { scope: 'row', class: 'prose' }, o.instance ? [instanceLink(o.instance), h('small', null, `on ${o.node}`)] : o.node),
    Object.keys(columns).map(field => number(num(o[field] ?? 0))), status.usage && use(o.memoryBytes, o.memoryLimitBytes), hasDisk && use(o.diskBytes, o.diskLimitBytes))
  const list = status.nodes ?? status.owners
  return list.length ? paged('holders', list, 10, page => table('Shard placement', [k.owners ? 'Instance' : 'Node', ...Object.values(columns), ...status.usage ? ['#Memory'] : [], ...hasDisk ? ['#Disk'] : []], page.map(row)))
    : h('p', { class: 'none' }, 'No shards are assigned yet.')
}

// All shards side by side, in the order of their slots or keys. The strip is a slider: a click or an arrow key chooses a part.

const nameOf = p => p.first === p.last ? `Shard ${p.first}` : `Shards ${p.first}–${p.last}`
export const isMeasured = p => p.measured > p.last - p.first

function rows(k, parts, chosen, found) {
  const row = (name, remark, cell, pin) => [h('p', null, h('b', null, name), remark), pin, h('div', { class: 'band' }, parts.map(p => {
    const [look, text, content] = cell(p)
    return h('i', { class: p === chosen ? look + ' chosen' : look, title: `${nameOf(p)}, ${span(k, p)}: ${text}` }, content)
  }))]
  const heat = (name, field, unit) => {
    const max = Math.max(...parts.map(p => p.use[field]))
    return row(name, [max > 0 && h('span', null, `max: ${unit(max)}`), !parts.every(isMeasured) && key('silent', 'no data')],
      p => isMeasured(p) ? ['g' + strength(p.use[field], max), unit(p.use[field])] : ['silent', 'no data'])
  }
  const seen = TROUBLES.filter(t => parts.some(p => worst(p.states)?.level === t.level))
  const owners = ownersOf(parts, k), pin = found && keyPin(parts, found)
  return [
    owners ? row(k.owners ? 'Owner' : 'Leader', owners.legend, owners.cell, pin) : pin,
    hasRates(k, parts) && heat('Requests', 'requests', n => `${num(n)}/s`),
    !k.owners && heat('Data', 'bytes', bytes),
    row('State', seen.length ? seen.map(t => key('is-' + t.states[0], t.text)) : h('span', null, 'all healthy'), p => {
      const t = worst(p.states)
      return t ? ['is-' + t.states[0], `${t.n} ${t.text}`] : ['is-settled', 'healthy']
    }),
  ]
}

const ownersOf = memo((parts, k) => {
  const band = ownerBand(k, parts)
  return band && { legend: band.legend, cell: memo(band.cell) }
})

/** Points at the part that has the key that was looked up. */
function keyPin(parts, found) {
  const middle = (parts.findIndex(p => p.first <= found.shard && found.shard <= p.last) + 0.5) / parts.length
  const name = found.key.length > 16 ? found.key.slice(0, 15) + '…' : found.key
  const label = middle < 0.5 ? { x: 9 } : { x: -9, 'text-anchor': 'end' }
  return middle > 0 && h('svg', { class: 'pin', height: 20 }, h('svg', { x: `${100 * middle}%` },
    h('path', { d: 'M0 18l-6-11h12z' }), h('text', { ...label, y: 15 }, `${name}: shard ${found.shard}`)))
}

const key = (look, text) => h('span', null, h('i', { class: look }), text)

export function strip(k, map, chosen, found) {
  const { parts } = map, at = parts.indexOf(chosen), n = parts.length
  const choose = i => setParams({ shard: String(parts[Math.max(0, Math.min(n - 1, i))].first), shards: '' })
  const onclick = e => {
    const box = e.currentTarget.getBoundingClientRect()
    choose(Math.floor((e.clientX - box.left) / box.width * n))
  }
  const onkeydown = e => {
    const to = { ArrowLeft: at - 1, ArrowRight: at + 1, PageUp: at - 8, PageDown: at + 8, Home: 0, End: n - 1 }[e.key]
    if (to === undefined || e.altKey || e.metaKey) return
    e.preventDefault()
    e.stopPropagation()
    choose(to)
  }
  const every = Math.ceil(n / (innerWidth < 640 ? 4 : 8)), percent = i => `${100 * i / n}%`
  return h('div', {
    key: 'strip', class: n > 32 ? 'shardstrip fine' : 'shardstrip', role: 'slider', tabindex: 0, onclick, onkeydown, 'aria-label': 'Shards',
    'aria-valuemin': 0, 'aria-valuemax': n - 1, 'aria-valuenow': Math.max(0, at), 'aria-valuetext': chosen ? nameOf(chosen) : 'none selected',
  }, rows(k, parts, chosen, found), h('svg', { height: 28, 'aria-hidden': 'true' },
    parts.map((p, i) => i % every === 0 && h('svg', { x: percent(i), width: percent(every * 0.95) },
      h('line', { y1: 8, y2: 26 }), h('text', { x: 5, y: 23 }, start(k, p))))))
}
