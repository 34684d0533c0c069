// The durable keys of a group: their counts, their list, and the way to one of them.
import { act } from '../act.js'
import { h } from '../dom.js'
import { go } from '../navigation.js'
import { param, setParams, table } from '../parts.js'
import { onForget, refresh, whyNot } from '../store.js'
import { bytes, num, stamp } from '../words.js'
import { countsLine, durableDataOf } from './counts.js'
import { describeAlarm, describeFailures, firstPages, keyPage } from './key.js'
import { drawName } from './names.js'
import { button, drawReading, pageQuery, pager, readOnce } from './reading.js'

/**
 * @typedef {import('./counts.js').Keyspace} Keyspace
 * @typedef {import('./key.js').Alarm} Alarm
 * @typedef {import('./key.js').Open} Open
 * @typedef {import('./key.js').Opened} Opened
 * @typedef {import('./key.js').Tries & { to: string, toBase64?: string, toGroup?: string }} Failing
 * @typedef {import('./names.js').Name} Name
 * @typedef {Name & { revision: number, count: number, bytes: number, alarm?: Alarm, outbox?: { failing: Failing[] } }} Key
 * @typedef {{ group: string, typed: string, prefix: string, cursor: string, opened?: Opened }} Choice
 */

/** @param {string} group */
const noChoice = group => ({ group, typed: '', prefix: '', cursor: '' })

/** @type {Choice} It is never in the address, because a key may be a credential or a person's name. */
let choice = noChoice('')
onForget(() => { choice = noChoice('') })

/** The address at which the choice was made, or '' for the next one. Whoever comes from another page gets the list. */
let chosenAt = ''

// A key that is opened from the list gets an entry in the browser's history, so that Back returns to the list.
addEventListener('popstate', () => { choice.opened = undefined })

/**
 * Has a group's tab of keys show one key.
 * @param {string} group
 * @param {string} key
 */
export function openKey(group, key) {
  choice = { ...noChoice(group), opened: firstPages({ key }) }
  chosenAt = ''
  refresh()
}

/**
 * Draws the tab of a group's page.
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
  const group = k.durable ?? ''
  if (choice.group !== group) choice = noChoice(group)

  const hasArrived = chosenAt !== location.href || !document.getElementById('durable-keys')
  if (chosenAt && hasArrived) Object.assign(choice, { opened: undefined, cursor: '' })
  chosenAt = location.href

  /** @param {Partial<Choice>} change */
  const choose = change => {
    Object.assign(choice, change)
    refresh()
    draw()
  }

  /** @type {Open} */
  const show = (opened, other = group) => {
    if (other === group) return choose({ opened })

    choice = { ...noChoice(other), opened }
    chosenAt = ''
    refresh()
    go(`/ui/groups/${encodeURIComponent(other)}/keys`)
  }

  const denied = whyNot('list-durable-keys', k.name)
  const isOpen = !denied && choice.opened
  return h('section', { id: 'durable-keys' },
    !isOpen && [h('h2', null, 'Durable keys'), countsLine(group)],
    k.alarmsPaused && h('div', { class: 'acts' }, h('p', { class: 'short' }, 'Alarms, messages and tasks are paused.'), resumeAlarms(k)),
    denied ? h('p', { class: 'none' }, `${denied} Reading keys needs a token with `, h('code', null, `--data ${k.name}:r`), '.')
      : choice.opened ? keyPage(k, choice.opened, show) : allKeys(k, choose))
}

/** @param {Keyspace} k */
const resumeAlarms = k => act({
  route: 'patch-keyspace', group: k.durable, label: 'Resume alarms', title: `Resume the alarms of ${k.durable}`,
  says: () => h('p', null, 'All overdue alarms and messages are delivered at once, and the waiting tasks run. If another cluster still runs this service, both will act on them.'),
  request: () => ({
    method: 'PATCH', path: `/v1/keyspaces/${k.name}`, body: { alarmsPaused: false }, cli: ['keyspace', 'update', k.name, '--alarms-paused=false'],
  }),
})

/**
 * @param {Keyspace} k
 * @param {(change: Partial<Choice>) => void} choose
 */
function allKeys(k, choose) {
  const failing = param('failing') && 'true'
  const paused = !failing && param('paused') ? 'true' : ''
  const reading = readOnce(`/v1/keyspaces/${k.name}/durable-keys?${pageQuery({ prefix: choice.prefix, cursor: choice.cursor, failing, paused })}`)

  /** @param {Event} e */
  const onsubmit = e => {
    e.preventDefault()
    choose({ prefix: choice.typed, cursor: '' })
  }
  const oninput = (/** @type {{ target: HTMLInputElement }} */ e) => { choice.typed = e.target.value }

  /** @param {Name} name */
  const open = name => {
    history.pushState(null, '', location.href)
    choose({ opened: firstPages(name) })
  }
  const openTyped = () => choice.typed ? open({ key: choice.typed }) : document.getElementById('key-prefix')?.focus()

  /** @param {Failing} m */
  const failure = m => h('p', null, 'to ', drawName({ key: m.to, keyBase64: m.toBase64 }), m.toGroup ? ` in group ${m.toGroup}, ` : ', ', describeFailures(m))

  /** @param {Key} key */
  const row = key => h('tr', { key: `${key.keyBase64 ?? ''}/${key.key}` },
    h('th', { scope: 'row' }, h('button', { type: 'button', class: 'key-link', onclick: () => open(key) }, drawName(key))),
    [num(key.revision), num(key.count), bytes(key.bytes)].map(text => h('td', { class: 'n' }, text)),
    h('td', { class: key.alarm?.failures ? 'short wraps' : null }, key.alarm ? describeAlarm(key.alarm) : '–'),
    failing ? h('td', { class: 'wraps' }, key.outbox?.failing.map(failure) ?? '–') : null)

  return [
    h('form', { class: 'acts', autocomplete: 'off', onsubmit },
      h('input', { id: 'key-prefix', type: 'search', 'aria-label': 'Key or prefix', placeholder: 'Key or prefix', autocapitalize: 'off', value: choice.typed, oninput }),
      h('button', { class: 'act' }, 'List keys'), button('Open key', openTyped),
      button(failing ? 'Show all keys' : 'Show failing keys', () => setParams({ failing: failing ? '' : 'true', paused: '' })),
      button(paused ? 'Show all keys' : 'Show paused keys', () => setParams({ paused: paused ? '' : 'true', failing: '' }))),
    drawReading(reading, (/** @type {{ items: Key[], next?: string }} */ page) => [
      page.items.length > 0 ? table('Durable keys', ['Key', '#Revision', '#Values', '#Size', 'Alarm', ...failing ? ['Failing messages'] : []], page.items.map(row))
        : h('p', { class: 'none' }, failing ? 'No alarm or message keeps failing.' : paused ? 'No key is paused.' : 'No keys found.'),
      pager('page', choice.cursor, page.next, cursor => choose({ cursor })),
      h('small', null, `Read at ${stamp(reading.at)}.`),
    ]),
  ]
}
