// The page of one durable key: its owner, alarm, values, index entries, waiting messages, tasks and recent turns.
import { h } from '../dom.js'
import { table } from '../parts.js'
import { refresh, state } from '../store.js'
import { bytes, clock, count, day, now, num, short, stamp } from '../words.js'
import { drawName, escaped } from './names.js'
import { button, drawReading, pageQuery, pager, readOnce } from './reading.js'
import { addValue, cancelAlarm, cancelTask, deleteKey, deleteValue, discardAllMessages, discardMessage, editValue, pauseKey, resumeKey, retryMessages, retryTasks, ringAlarm } from './repairs.js'
import { turnsPart } from './turns.js'

/**
 * @typedef {import('./counts.js').Keyspace} Keyspace
 * @typedef {import('./names.js').Name} Name
 * @typedef {import('./repairs.js').Target} Target
 * @typedef {import('./repairs.js').Value} Value
 * @typedef {import('./turns.js').Follow} Follow
 * @typedef {import('./turns.js').Followed} Followed
 * @typedef {import('./turns.js').Turns} Turns
 * @typedef {{ nextTry?: string, failures?: number, lastError?: string }} Tries
 * @typedef {Tries & { at: string }} Alarm
 * @typedef {Tries & { id: string, to: string, toBase64?: string, toGroup?: string, json: string, due: string }} Message
 * @typedef {{ receipts?: number, receiptBytes?: number, deferred?: number, messages?: number, messageBytes?: number }} Sizes
 * @typedef {{ index: string, at: string, json?: string }} IndexEntry
 * @typedef {Sizes & { revision: number, count: number, bytes: number, alarm?: Alarm, paused?: boolean, tasks?: number, listeners?: number, values: Value[], index?: IndexEntry[], next?: string }} KeyState
 * @typedef {Tries & { id: string, name?: string, json: string, ended?: boolean, result?: string, error?: string, attempts: number, failedAttempts?: number }} Task
 * @typedef {{ items: Message[], next?: string }} Messages
 * @typedef {{ name: Name, valueCursor: string, messageCursor: string, followed?: Followed }} Opened a key, and the pages of it that are shown
 * @typedef {(opened: Opened | undefined, group?: string) => void} Open shows a key, which may be another group's, or the list of keys
 */

const MOST_SHOWN = 2000 // characters of a value or a message

/** @type {KeyState} A key without values and alarm can still have messages, and be given values. */
const EMPTY = { revision: 0, count: 0, bytes: 0, values: [] }

/**
 * Returns the first pages of a key.
 * @param {Name} name
 * @returns {Opened}
 */
export const firstPages = ({ key, keyBase64 }) => ({ name: { key, keyBase64 }, valueCursor: '', messageCursor: '' })

/**
 * @param {Keyspace} k
 * @param {Opened} opened
 * @param {Open} open
 */
export function keyPage(k, opened, open) {
  const { name, valueCursor, messageCursor } = opened
  const pageOf = (/** @type {string} */ route, /** @type {string} */ cursor, query = '') => readOnce(`/v1/keyspaces/${k.name}/${route}?${query}key=${escaped(name)}&${pageQuery({ cursor })}`)

  const stored = pageOf('durable-state', valueCursor)
  const outbox = pageOf('durable-messages', messageCursor)
  const isEmpty = stored.value?.error?.status === 404
  const reading = isEmpty ? { value: { body: EMPTY } } : stored
  const sizes = /** @type {Sizes | undefined} */ ((isEmpty ? pageOf('durable-state', '', 'empty=true&') : stored).value?.body)
  const s = /** @type {KeyState | undefined} */ (reading.value?.body)
  const waiting = /** @type {Messages | undefined} */ (outbox.value?.body)

  const target = { keyspace: k.name, group: k.durable ?? '', name, revision: s?.revision ?? 0 }

  /** @type {Follow} */
  const follow = (link, isToCause) => open({ ...firstPages(link), followed: { id: link.id, isToCause } }, link.group)
  const turns = readOnce(`/v1/keyspaces/${k.name}/durable-turns?key=${escaped(name)}`)

  return [
    h('div', { class: 'durable-head' }, h('h2', null, 'Key ', drawName(name)),
      h('div', { class: 'acts' }, button('All keys', () => open(undefined)), button('Read again', refresh),
        s && (s.paused ? resumeKey(target) : pauseKey(target)),
        s && s.revision > 0 && deleteKey(target, Boolean(waiting?.items.length)))),
    drawReading(reading, (/** @type {KeyState} */ body) => [
      body.paused && h('p', { id: 'key-paused', class: 'short' }, 'This key is paused. The messages to it and its alarm wait.'),
      h('dl', { class: 'facts' }, fact('Owner', owner(k, name)), fact('Revision', body.revision === 0 ? '–' : num(body.revision)),
        fact('Size', bytes(body.bytes)), sizeFact('Receipts', sizes?.receipts, sizes?.receiptBytes),
        sizes?.deferred ? fact('Deferred requests', num(sizes.deferred)) : false,
        body.listeners ? fact('Listeners', num(body.listeners)) : false,
        sizeFact('Waiting messages', sizes?.messages, sizes?.messageBytes), fact('Read at', stamp(stored.at))),
      alarmPart(target, body.alarm),
      valuesPart(target, body, opened, open),
      body.index && indexPart(body.index),
    ]),
    h('section', { id: 'key-messages' }, drawReading(outbox, (/** @type {Messages} */ page) => messagesPart(target, page, opened, open))),
    Boolean(s?.tasks) && h('section', { id: 'key-tasks' }, drawReading(pageOf('durable-tasks', ''), (/** @type {{ items: Task[], next?: string }} */ page) => tasksPart(target, page))),
    h('section', { id: 'key-turns' }, drawReading(turns, (/** @type {Turns} */ list) => turnsPart(name, list, opened.followed, follow))),
  ]
}

/**
 * @param {string} name
 * @param {unknown} value
 */
const fact = (name, value) => h('div', { key: name }, h('dt', null, name), h('dd', null, value))

/**
 * Draws how many things a key has beside its values, and their size. It draws nothing for none.
 * @param {string} name
 */
const sizeFact = (name, number = 0, size = 0) => number > 0 && fact(name, `${num(number)} (${bytes(size)})`)

/**
 * @param {string} title
 * @param {unknown[]} acts
 */
const heading = (title, ...acts) => h('div', { class: 'durable-head' }, h('h3', null, title), h('div', { class: 'acts' }, acts))

/** @param {string} json */
const drawJSON = json => [h('code', null, json.slice(0, MOST_SHOWN)), json.length > MOST_SHOWN && h('small', null, ' The rest is not shown.')]

/**
 * Draws the instance that owns a key.
 * @param {Keyspace} k
 * @param {Name} name
 */
function owner(k, name) {
  const map = /** @type {Keyspace[]} */ (state.keyspaces).find(other => other.durable === k.durable && other.owners && !other.staged)
  if (!map) return 'none'

  const shard = /** @type {{ shard: number, owner?: string, node?: string } | undefined} */ (readOnce(`/v1/keyspaces/${map.name}/lookup?key=${escaped(name)}`).value?.body)
  if (!shard) return '–'

  const link = h('a', { href: `/ui/keyspaces/${map.name}?shard=${shard.shard}` }, `shard ${shard.shard}`)
  return [shard.owner ? h('a', { href: '/ui/instances/' + shard.owner }, h('code', null, short(shard.owner))) : 'none', ' ', h('small', null, shard.owner && `on ${shard.node}, `, link)]
}

/**
 * Returns a time with its year, unless that is the current one.
 * @param {string} at
 */
function timeOf(at) {
  const year = new Date(at).getFullYear()
  return year === new Date(now()).getFullYear() ? stamp(at) : `${day(at)} ${year} ${clock(at)}`
}

/**
 * Describes the failed deliveries of an alarm or a message.
 * @param {Tries} tries
 */
export function describeFailures({ failures = 0, lastError = 'no response', nextTry }) {
  const failed = `failed ${count(failures, 'time')} (${lastError})`
  return lastError.startsWith('parked until the next version') ? failed : `${failed}, next try ${stamp(nextTry)}`
}

/** @param {Alarm} alarm */
export function describeAlarm(alarm) {
  if (!alarm.nextTry) return timeOf(alarm.at) + (Date.parse(alarm.at) < now() ? ', due' : '')
  return `${timeOf(alarm.at)}, ${alarm.failures ? describeFailures(alarm) : 'being delivered'}`
}

/**
 * @param {Target} t
 * @param {Alarm | undefined} alarm
 */
const alarmPart = (t, alarm) => h('section', { id: 'key-alarm' }, heading('Alarm', alarm && [ringAlarm(t), cancelAlarm(t)]),
  alarm ? h('p', { class: alarm.failures ? 'short' : null, title: alarm.at }, `Set for ${describeAlarm(alarm)}.`) : h('p', { class: 'none' }, 'No alarm.'))

/**
 * @param {Target} t
 * @param {KeyState} s
 * @param {Opened} opened
 * @param {Open} open
 */
function valuesPart(t, s, opened, open) {
  const row = (/** @type {Value} */ v) => h('tr', { key: v.name }, h('th', { scope: 'row' }, h('code', null, v.name)), h('td', { class: 'json' }, drawJSON(v.json)),
    h('td', { class: 'row-acts' }, h('div', { class: 'acts' }, editValue(t, v), deleteValue(t, v))))

  return h('section', { id: 'key-values' }, heading(s.count > 0 ? count(s.count, 'value') : 'Values', addValue(t)),
    s.values.length > 0 ? table('Values', ['Name', 'Value', '#Actions'], s.values.map(row)) : h('p', { class: 'none' }, s.count > 0 ? 'No further values.' : 'No values.'),
    pager('values', opened.valueCursor, s.next, valueCursor => open({ ...opened, valueCursor })))
}

/** @param {IndexEntry[]} entries */
function indexPart(entries) {
  const row = (/** @type {IndexEntry} */ e) => h('tr', { key: `${e.index} ${e.at}` }, h('th', { scope: 'row' }, h('code', null, e.index)),
    h('td', { class: 'json' }, drawJSON(e.at)), h('td', { class: 'json' }, e.json ? drawJSON(e.json) : '–'))

  return h('section', { id: 'key-index' }, heading('Index entries'), table('Index entries', ['Index', 'At', 'Body'], entries.map(row)))
}

/**
 * @param {Target} t
 * @param {Messages} page
 * @param {Opened} opened
 * @param {Open} open
 */
function messagesPart(t, { items, next }, opened, open) {
  /** @param {Message} m */
  const row = m => {
    const receiver = { key: m.to, keyBase64: m.toBase64 }
    const to = m.toGroup ? h('span', null, drawName(receiver), ` in group ${m.toGroup}`)
      : h('button', { type: 'button', class: 'key-link', onclick: () => open(firstPages(receiver)) }, drawName(receiver))
    return h('tr', { key: m.id },
      h('th', { scope: 'row' }, to),
      h('td', { class: 'json' }, drawJSON(m.json)),
      h('td', { class: m.failures ? 'short wraps' : null, title: m.due }, timeOf(m.due), Boolean(m.failures) && ', ' + describeFailures(m)),
      h('td', { class: 'row-acts' }, h('div', { class: 'acts' }, discardMessage(t, m.id, receiver))))
  }

  const mayFail = items.some(m => m.failures) || Boolean(next)
  return [
    heading('Waiting messages', mayFail && retryMessages(t), items.length > 0 && discardAllMessages(t)),
    items.length > 0 ? table('Waiting messages', ['To', 'Body', 'Due', '#Actions'], items.map(row))
      : h('p', { class: 'none' }, opened.messageCursor ? 'No further messages.' : 'No message from this key is waiting.'),
    pager('messages', opened.messageCursor, next, messageCursor => open({ ...opened, messageCursor })),
  ]
}

/**
 * @param {Target} t
 * @param {{ items: Task[], next?: string }} page
 */
function tasksPart(t, { items, next }) {
  /** @param {Task} task */
  const row = task => {
    const progress = task.ended ? `ended with ${task.error ?? 'a result'}` : `attempt ${(task.failedAttempts ?? 0) + 1} of ${task.attempts}`
    return h('tr', { key: task.id },
      h('th', { scope: 'row', title: task.id }, drawName({ key: task.name ?? task.id })),
      h('td', { class: 'json' }, drawJSON(task.json)),
      h('td', { class: task.failures ? 'short wraps' : 'wraps' }, progress, Boolean(task.failures) && ', ' + describeFailures(task)),
      h('td', { class: 'row-acts' }, h('div', { class: 'acts' }, !task.ended && cancelTask(t, task.id))))
  }

  return [
    heading('Tasks', (items.some(task => task.failures) || Boolean(next)) && retryTasks(t)),
    table('Tasks', ['Name', 'Body', 'State', '#Actions'], items.map(row)),
    Boolean(next) && h('p', { class: 'none' }, 'The command paceline durable tasks lists the others.'),
  ]
}
