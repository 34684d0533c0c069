// The durable keys of a group, with their values and alarms. Each read is in the audit trail, so nothing is read again unasked.
import { act } from '../act.js'
import { h } from '../dom.js'
import { get } from '../net.js'
import { known, param, setParams, table } from '../parts.js'
import { onForget, read, refresh, state, whyNot } from '../store.js'
import { bytes, count, num, stamp } from '../words.js'

/**
 * @typedef {{ name: string, durable?: string, owners?: string, staged?: object, alarmsPaused?: boolean }} Keyspace
 * @typedef {{ at: string, nextTry?: string, failures?: number, lastError?: string }} Alarm
 * @typedef {{ to: string, nextTry: string, failures: number, lastError: string }} Message
 * @typedef {{ key: string, keyBase64?: string, revision: number, count: number, bytes: number, alarm?: Alarm, outbox?: { failing: Message[] } }} Key
 * @typedef {Key & { values: { name: string, json: string }[], next?: string }} KeyState
 * @typedef {{ keyspace: string, typed: string, prefix: string, cursor: string, key?: Key, valueCursor: string }} Choice
 */

const PAGE = 50
const MOST_SHOWN = 10_000 // characters of a value

/** @param {string} keyspace */
const noChoice = keyspace => ({ keyspace, typed: '', prefix: '', cursor: '', valueCursor: '' })

/** @type {Choice} It is never in the address, because a key may be a credential or a person's name. */
let choice = noChoice('')
onForget(() => { choice = noChoice('') })

/** @param {Keyspace} k */
export const storesDurableKeys = k => Boolean(k.durable) && !k.owners && !k.staged

/**
 * The keyspace with a group's durable keys, if it has one.
 * @param {{ name: string }} g
 * @returns {Keyspace | undefined}
 */
export const durableDataOf = g => state.keyspaces.find((/** @type {Keyspace} */ k) => k.durable === g.name && storesDurableKeys(k))

/**
 * The tab of a group's page.
 * @param {{ name: string }} g
 * @param {() => void} draw
 */
export function keysOfGroup(g, draw) {
  const k = durableDataOf(g)
  return k ? durableKeys(k, draw) : h('p', null, 'This group has no durable keys.')
}

/**
 * @param {Keyspace} k
 * @param {() => void} draw
 */
export function durableKeys(k, draw) {
  if (choice.keyspace !== k.name) choice = noChoice(k.name)

  /** @param {Partial<Choice>} change */
  const choose = change => {
    Object.assign(choice, change)
    draw()
  }
  const denied = whyNot('list-durable-keys', k.name)
  const shown = () => choice.key ? oneKey(k, choice.key, choose) : allKeys(k, choose)
  return h('section', { id: 'durable-keys' }, h('h2', null, 'Durable keys'),
    k.alarmsPaused && h('div', { class: 'acts' }, h('p', { class: 'short' }, 'Alarms and messages are paused.'), resumeAlarms(k)),
    denied ? h('p', { class: 'none' }, denied) : shown())
}

/** @param {Keyspace} k */
const resumeAlarms = k => act({
  route: 'patch-keyspace', group: k.durable, label: 'Resume alarms', title: `Resume the alarms of ${k.durable}`,
  says: () => h('p', null, 'All overdue alarms and messages are delivered at once. If another cluster still runs this service, both will act on them.'),
  request: () => ({
    method: 'PATCH', path: `/v1/keyspaces/${k.name}`, body: { alarmsPaused: false }, cli: ['keyspace', 'update', k.name, '--alarms-paused=false'],
  }),
})

/**
 * A reading that is only repeated by a refresh. Its value is null if there is no such thing.
 * @param {string} path
 */
const readOnce = path => read(path, {
  every: Infinity,
  load: () => get(path).catch((/** @type {{ status?: number }} */ error) => error.status === 404 ? null : Promise.reject(error)),
})

/** @param {Record<string, string>} params those that are empty are left out */
const queryOf = params => new URLSearchParams([['limit', String(PAGE)], ...Object.entries(params).filter(([, value]) => value)])

/**
 * @param {string} label
 * @param {() => void} onclick
 */
const button = (label, onclick) => h('button', { key: label, type: 'button', class: 'act', onclick }, label)

/**
 * @param {Keyspace} k
 * @param {(change: Partial<Choice>) => void} choose
 */
function allKeys(k, choose) {
  const failing = param('failing') && 'true'
  const reading = readOnce(`/v1/keyspaces/${k.name}/durable-keys?${queryOf({ prefix: choice.prefix, cursor: choice.cursor, failing })}`)

  /** @param {Event} e */
  const onsubmit = e => {
    e.preventDefault()
    choose({ prefix: choice.typed, cursor: '' })
    refresh()
  }
  const toggleFailing = () => {
    choice.cursor = ''
    setParams({ failing: failing ? '' : 'true' })
  }
  const oninput = (/** @type {{ target: HTMLInputElement }} */ e) => { choice.typed = e.target.value }

  /** @param {Key} key */
  const row = key => h('tr', { key: key.keyBase64 ?? key.key },
    h('th', { scope: 'row', class: 'prose' }, h('button', { type: 'button', class: 'act', onclick: () => choose({ key, valueCursor: '' }) }, key.key)),
    [num(key.revision), num(key.count), bytes(key.bytes)].map(text => h('td', { class: 'n' }, text)),
    h('td', { class: key.alarm?.failures ? 'short' : null }, describeAlarm(key.alarm)),
    failing ? h('td', { class: 'prose' }, key.outbox?.failing.map(describeMessage).join('; ') ?? '–') : null)

  return [
    h('form', { class: 'acts', autocomplete: 'off', onsubmit },
      h('input', { type: 'search', 'aria-label': 'Prefix of keys', placeholder: 'Prefix', autocapitalize: 'off', value: choice.typed, oninput }),
      h('button', { class: 'act' }, 'List keys'), button(failing ? 'Show all keys' : 'Show failing keys', toggleFailing)),
    known(reading, (/** @type {{ items: Key[], next?: string } | null} */ page) => [
      page?.items.length ? table('Durable keys', ['Key', '#Revision', '#Values', '#Size', 'Alarm', ...failing ? ['Failing messages'] : []], page.items.map(row))
        : h('p', { class: 'none' }, failing ? 'No alarm or message keeps failing.' : 'No keys found.'),
      h('div', { class: 'acts' },
        Boolean(choice.cursor) && button('First page', () => choose({ cursor: '' })),
        page?.next && button('Next page', () => choose({ cursor: page.next }))),
      h('small', null, `Read at ${stamp(reading.at)}.`),
    ]),
  ]
}

/**
 * @param {Keyspace} k
 * @param {Key} key
 * @param {(change: Partial<Choice>) => void} choose
 */
function oneKey(k, key, choose) {
  const reading = readOnce(`/v1/keyspaces/${k.name}/durable-state?key=${escapedKey(key)}&${queryOf({ cursor: choice.valueCursor })}`)

  /** @param {{ name: string, json: string }} v */
  const row = v => h('tr', { key: v.name }, h('th', { scope: 'row', class: 'prose' }, v.name),
    h('td', { class: 'prose' }, h('code', null, v.json.slice(0, MOST_SHOWN)), v.json.length > MOST_SHOWN && h('small', null, 'The rest is not shown.')))

  /** @param {KeyState} s */
  const describe = s => [
    h('p', null, `Revision ${num(s.revision)}, ${count(s.count, 'value')}, ${bytes(s.bytes)}. `, s.alarm ? `Alarm: ${describeAlarm(s.alarm)}.` : 'No alarm.'),
    s.values.length > 0 && table('Values', ['Name', 'Value'], s.values.map(row)),
    h('div', { class: 'acts' },
      Boolean(choice.valueCursor) && button('First values', () => choose({ valueCursor: '' })),
      s.next && button('Next values', () => choose({ valueCursor: s.next }))),
    h('small', null, `Read at ${stamp(reading.at)}.`),
  ]

  return [
    h('div', { class: 'acts' }, button('All keys', () => choose({ key: undefined })), button('Read again', refresh)),
    h('h3', null, 'Key ', h('code', null, key.key)),
    known(reading, (/** @type {KeyState | null} */ s) => s ? describe(s) : h('p', { class: 'none' }, 'The key has no values and no alarm.')),
  ]
}

/**
 * The bytes of a key for a query, also if they are not text.
 * @param {Key} key
 */
function escapedKey({ key, keyBase64 }) {
  if (!keyBase64) return encodeURIComponent(key)
  return [...atob(keyBase64)].map(byte => '%' + byte.charCodeAt(0).toString(16).padStart(2, '0')).join('')
}

/** @param {Alarm | undefined} alarm */
function describeAlarm(alarm) {
  if (!alarm) return '–'
  if (!alarm.nextTry) return stamp(alarm.at)
  if (!alarm.failures) return `${stamp(alarm.at)}, being delivered`

  const last = alarm.lastError ?? 'no response'
  return `${stamp(alarm.at)}, failed ${count(alarm.failures, 'time')} (${last}), next try ${stamp(alarm.nextTry)}`
}

/** @param {Message} m */
function describeMessage(m) {
  return `to ${m.to}, failed ${count(m.failures, 'time')} (${m.lastError}), next try ${stamp(m.nextTry)}`
}
