// The output of a group's instances, merged by the time at which each line was written.
import { h } from '../dom.js'
import { choice } from '../fleet/controls.js'
import { CHUNK, KEPT, LINE, chunk, logView, openLog, plain } from '../fleet/logview.js'
import { instancesOf, unreachable } from '../judge.js'
import { param } from '../parts.js'
import { may, read, state } from '../store.js'
import { clock, count, now, short } from '../words.js'
import { advice, answer } from './shared.js'

/**
 * @typedef {{ id: string, node: string, state: string, since: string }} Instance
 * @typedef {{ text: string, view: object, at: number, source: Source, raw: string }} Line
 * @typedef {object} Source what has been read of one instance
 * @property {number | null} offset where to go on; null to begin with the last lines
 * @property {TextDecoder} decoder
 * @property {Line} [unfinished] the last line, if its end has not been written yet
 * @property {boolean} [isRead]
 * @property {boolean} [isComplete] the instance has ended, and all its output was read
 * @typedef {{ lines: Line[], total: number, sources: Map<string, Source> }} Merged
 */

const FOLLOWED = 20 // instances at a time
const TAIL = 200 // lines of each instance to begin with
const PACE = 200 // milliseconds for each request, so that many instances are read less often
const STAMP = /^(?:-|\d{4}-\d\d-\d\dT[\d:.]+Z) /

/** @param {Instance} i */
const hasEnded = i => ['stopped', 'failed', 'lost'].includes(i.state)

/** @param {{ name: string }} g */
export function logs(g) {
  if (!may('get-instance-logs', g.name)) return answer('Your token does not have permission to read logs')

  /** @type {Instance[]} */
  const all = instancesOf(state, g.name)
  const node = param('node')
  const log = openLog(`${g.name}?${node}`, () => /** @type {Merged} */ ({ lines: [], total: 0, sources: new Map() }))

  const candidates = all.filter(i => i.state !== 'planned' && (!node || i.node === node))
  const wanted = worthReading(candidates)
  const followed = wanted.slice(0, FOLLOWED)
  const every = Math.max(1000, PACE * followed.length)

  const notes = followed.map(i => ({ i, problem: follow(log, i, every) }))
  finishOthers(log, candidates, followed)

  const isWaiting = notes.length > 0 && log.lines.length === 0 && notes.every(({ i, problem }) => !problem && !log.sources.get(i.id)?.isRead)
  return [
    answer(title(followed, wanted.length)),
    wanted.length > FOLLOWED && advice('Choose a node to see others, or follow all of them:', `paceline logs ${g.name} -f`),
    isWaiting && h('p', { key: 'wait', class: 'unseen' }, 'Loading…'),
    logView(log, {
      controls: choice('node', 'Node', 'All nodes', all.map(i => i.node).sort()),
      notes: notes.map(({ i, problem }) => problem && h('p', { key: i.id, class: 'short' }, `No new lines from ${short(i.id)}: ${problem}`)),
      noMatch: 'No matching lines. The page of an instance has its whole log.',
    }),
  ]
}

/**
 * @param {Instance[]} followed
 * @param {number} wanted
 */
function title(followed, wanted) {
  if (wanted === 0) return 'No instances have started yet'
  if (wanted > followed.length) return `Logs of ${followed.length} of ${count(wanted, 'instance')}`

  const ended = followed.find(hasEnded)
  if (!ended) return `Logs of ${count(wanted, 'instance')}`

  const last = `the last one that ${ended.state === 'lost' ? 'was lost' : ended.state}`
  return wanted === 1 ? `No instances are running; logs of ${last}` : `Logs of ${count(wanted - 1, 'instance')}, and of ${last}`
}

/**
 * Selects as `paceline logs` does: the living instances after the last one that failed, or else the last one that stopped.
 * @param {Instance[]} instances
 */
function worthReading(instances) {
  const ended = instances.filter(hasEnded).sort((a, b) => Date.parse(b.since) - Date.parse(a.since))
  const failed = ended.filter(i => i.state !== 'stopped').slice(0, 1)
  const chosen = [...failed, ...instances.filter(i => !hasEnded(i))]

  return chosen.length > 0 ? chosen : ended.slice(0, 1)
}

/**
 * Reads the last lines of the instances that have ended and are no longer followed. It drops the
 * sources that cannot be read, or whose rows are gone; their lines stay.
 * @param {Merged} log
 * @param {Instance[]} instances
 * @param {Instance[]} followed
 */
function finishOthers(log, instances, followed) {
  const others = [...log.sources.keys()].filter(id => !followed.some(i => i.id === id))

  for (const id of others) {
    const i = instances.find(i => i.id === id)
    const isOver = !i || (hasEnded(i) && follow(log, i, 1000) !== '')
    if (isOver) log.sources.delete(id)
  }
}

/**
 * Keeps reading an instance, and returns why it cannot be read, or ''.
 * @param {Merged} log
 * @param {Instance} i
 * @param {number} every
 * @returns {string}
 */
function follow(log, i, every) {
  const source = log.sources.get(i.id) ?? { offset: null, decoder: new TextDecoder() }
  log.sources.set(i.id, source)

  if (source.isComplete) return ''
  if (unreachable(state).has(i.node)) return `node ${i.node} is not responding.`

  const load = async () => merge(log, source, i, await nextChunk(i, source.offset))
  return read(`merged log of ${i.id}`, { every, load }).problem ?? ''
}

/**
 * Adds the new lines of an instance. A reader that has fallen a whole chunk behind begins again with the last lines.
 * @param {Merged} log
 * @param {Source} source
 * @param {Instance} i as it was when the chunk was requested
 * @param {Awaited<ReturnType<typeof nextChunk>>} read
 */
function merge(log, source, i, { bytes, next }) {
  const from = source.offset
  const isBehind = from !== null && next - from >= CHUNK

  source.offset = isBehind ? null : next
  source.isRead = true
  source.isComplete = hasEnded(i) && !isBehind
  if (bytes.byteLength === 0) return

  if (from === null) source.unfinished = undefined
  const kept = log.lines.filter(line => from === null ? line.source !== source : line !== source.unfinished)
  const added = parse(log, source, i, source.decoder.decode(bytes, { stream: true }))

  log.lines = [...kept, ...added].sort((a, b) => a.at - b.at).slice(-KEPT)
}

/**
 * Reads a chunk with the time of each line.
 * @param {Instance} i
 * @param {number | null} offset
 */
function nextChunk(i, offset) {
  const path = `/v1/instances/${i.id}/logs`
  const query = offset === null ? `tail=${TAIL}` : `offset=${offset}`
  return chunk(path, `${query}&timestamps=true`)
}

/**
 * Splits a chunk into lines, of which the first may continue the source's unfinished one.
 * A line whose time the node does not know has that of its arrival.
 * @param {Merged} log
 * @param {Source} source
 * @param {Instance} i
 * @param {string} text
 */
function parse(log, source, i, text) {
  const isFinished = text.endsWith('\n')
  const arrival = now()

  const lines = text.replace(/\n$/, '').split('\n').map((line, k) => {
    const begun = k === 0 ? source.unfinished : undefined
    const stamp = line.match(STAMP)?.[0] ?? ''
    const written = Date.parse(stamp.trim())
    const raw = ((begun?.raw ?? '') + line.slice(stamp.length)).slice(0, LINE + 1)

    log.total++
    return describe(i, { source, raw, at: begun?.at ?? (written || arrival) }, log.total, Boolean(written))
  })

  source.unfinished = isFinished ? undefined : lines.at(-1)
  return lines
}

/**
 * @param {Instance} i
 * @param {{ source: Source, raw: string, at: number }} line
 * @param {number} key
 * @param {boolean} hasTime
 * @returns {Line}
 */
function describe(i, line, key, hasTime) {
  const origin = `${hasTime ? clock(line.at) : '–'.padEnd(8)} ${short(i.id)} ${i.node} `
  const text = plain(line.raw)

  return { ...line, text: origin + text, view: h('div', { key }, h('span', { class: 'none' }, origin), text) }
}
