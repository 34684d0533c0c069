// Keyspaces and shards as people read them.
import { bytes, count } from '../words.js'

/** The slots or keys of a shard, or of a part of the shard map. */
export function span(k, { shard, first = shard, last = shard, firstSlot, lastSlot }) {
  if (k.strategy !== 'range') return `slots ${firstSlot}–${lastSlot}`
  const from = k.splits?.[first - 1], to = k.splits?.[last]
  return from && to ? `keys from “${from}”, before “${to}”` : from ? `keys from “${from}”` : to ? `keys before “${to}”` : 'all keys'
}

/**
 * A shard's number, with its name if it has one.
 * @param {{ shard: number, name?: string }} s
 * @returns {string}
 */
export const shardLabel = ({ shard, name }) => name ? `${shard} (${name})` : String(shard)

/** The slot or key at which a part of the shard map begins. */
export const start = (k, { first, firstSlot = '?' }) => k.strategy === 'range' ? k.splits?.[first - 1] ?? 'first key' : `${first ? '' : 'slot '}${firstSlot}`

export const keptBy = k => k.owners ? `owned by group ${k.owners}`
  : [count(k.replicas, 'replica'), k.replication === 'multi' && 'multi-writer', k.inMemory && 'in memory only',
    k.quotaMiB && `quota ${bytes(k.quotaMiB * 2 ** 20)}`, k.eviction && `evicts ${k.eviction}`,
    k.transactions === 'atomic' && 'atomic transactions'].filter(Boolean).join(', ')

/** The states of a shard that need a mark, the worst first. */
export const TROUBLES = [
  { states: ['leaderless', 'unowned'], level: 'bad', text: 'unavailable', tone: 'failing' },
  { states: ['short'], level: 'watch', text: 'under-replicated', tone: 'short' },
  { states: ['moving', 'releasing'], level: 'ok', text: 'moving' },
]

/** The worst trouble among counts of shards by state, with the number of shards that have it. */
export function worst(counts) {
  const trouble = TROUBLES.find(t => t.states.some(s => counts[s] > 0))
  return trouble && { ...trouble, n: trouble.states.reduce((n, s) => n + (counts[s] ?? 0), 0) }
}

export const sentence = (t, name) => `${count(t.n, 'shard')} in ${name} ${t.n === 1 ? 'is' : 'are'} ${t.text}`
