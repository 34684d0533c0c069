// What an operator can do with a durable key (ADR 130). No title names the key or a value, because the browser stores titles.
import { act } from '../act.js'
import { h } from '../dom.js'
import { send } from '../net.js'
import { count, now, num } from '../words.js'
import { commandFor, drawName, fieldOf } from './names.js'

/**
 * @typedef {import('./names.js').Name} Name
 * @typedef {{ keyspace: string, group: string, name: Name, revision: number }} Target revision is the one that the page shows
 * @typedef {{ name: string, json: string }} Value
 * @typedef {{ messages?: number, hasMore?: boolean, problem?: { status: number, detail: string } }} Result
 * @typedef {{ method: string, path: string, body: object, key: string, sentAt?: number }} Sent
 */

/** For how long a change may be sent again. The cluster recognizes a repeat for 5 minutes. */
const REPEATABLE = 4 * 60_000

/**
 * Sends one change, and throws its problem, which arrives in a response with status 200.
 * @param {Sent} r
 * @returns {Promise<Result>}
 */
async function sendChange(r) {
  r.sentAt ??= now()
  if (now() - r.sentAt > REPEATABLE) throw Object.assign(new Error('it is too late to repeat this change; close this dialog, and read the key again'), { isExpired: true })

  const { items: [result] } = await send(r.method, r.path, r.body, { 'Idempotency-Key': r.key })
  if (result.problem) throw Object.assign(new Error(result.problem.detail), result.problem)
  return result
}

/**
 * @param {Target} t
 * @param {object} change
 * @param {string[]} verb the name and flags of the command that does the same
 * @param {string[]} rest its arguments after the key
 */
const requestFor = (t, change, verb, rest = []) => ({
  method: 'POST', path: `/v1/keyspaces/${t.keyspace}/durable-changes`, body: { items: [{ ...fieldOf(t.name), ...change }] },
  cli: commandFor(verb, t.group, t.name, rest),
})

/**
 * @param {Target} t
 * @param {object} more the other properties of the act
 */
const repair = (t, more) => act({ route: 'change-durable-keys', group: t.group, data: t.keyspace, send: sendChange, ...more })

/** @param {Target} t */
const ifRevision = t => ['--if-revision', String(t.revision)]

/** @param {Target} t */
const condition = t => h('p', { class: 'none' }, t.revision > 0 ? `It fails unless the key still has revision ${num(t.revision)}.` : 'It fails if the key has been created meanwhile.')

/**
 * Returns the request that writes a value, or deletes it if it has no JSON. The JSON stays text, so no number is rounded.
 * @param {Target} t
 * @param {Value} v
 */
const setRequest = (t, v) => requestFor(t, { action: 'set', ifRevision: t.revision, values: [v] },
  ['set', ...ifRevision(t)], [`{${JSON.stringify(v.name)}: ${v.json || 'null'}}`])

/**
 * Returns why a text cannot be a value, or ''.
 * @param {string} json
 */
function checkJSON(json) {
  try {
    return JSON.parse(json) === null ? 'A value cannot be null.' : ''
  } catch {
    return 'Enter JSON, such as 95 or "text".'
  }
}

/**
 * Returns the sheet that edits a value, or adds one.
 * @param {Target} t
 * @param {Value | undefined} old
 */
function valueForm(t, old) {
  const draft = { name: '', json: '', ...old }
  const control = (/** @type {'name' | 'json'} */ field) => ({
    name: field, value: draft[field], spellcheck: 'false', autocapitalize: 'off',
    oninput: (/** @type {{ target: HTMLInputElement }} */ e) => { draft[field] = e.target.value },
  })

  return {
    says: () => [
      h('p', null, old ? ['This replaces the value ', h('code', null, old.name)] : 'This sets a value, or replaces the one with that name,', ' in key ', drawName(t.name),
        '. It bypasses your program, so write only what the program can read.'),
      h('div', { class: 'fields' },
        !old && h('label', { class: 'field wide' }, h('span', null, 'Name'), h('input', control('name'))),
        h('label', { class: 'field wide' }, h('span', null, 'Value, as JSON'), h('textarea', control('json')))),
      condition(t),
    ],
    blocked: () => !old && !draft.name ? 'Enter a name.' : checkJSON(draft.json),
    request: () => setRequest(t, { name: draft.name, json: draft.json.trim() }),
  }
}

/** @param {Target} t */
export const addValue = t => repair(t, { label: 'Add value', title: 'Add a value', begin: () => valueForm(t, undefined) })

/**
 * @param {Target} t
 * @param {Value} v
 */
export const editValue = (t, v) => repair(t, { label: 'Edit', title: 'Edit the value', verb: 'Save', begin: () => valueForm(t, v) })

/**
 * @param {Target} t
 * @param {Value} v
 */
export const deleteValue = (t, v) => repair(t, {
  label: 'Delete', title: 'Delete the value', confirm: t.group,
  says: () => [h('p', null, 'This deletes the value ', h('code', null, v.name), ' of key ', drawName(t.name), '. It cannot be undone.'), condition(t)],
  request: () => setRequest(t, { name: v.name, json: '' }),
})

/**
 * @param {Target} t
 * @param {boolean} hasMessages
 */
export const deleteKey = (t, hasMessages) => repair(t, {
  label: 'Delete key', title: 'Delete the key', confirm: t.group,
  says: () => [h('p', null, 'This deletes all values and the alarm of key ', drawName(t.name), '. It cannot be undone. A later request or message can create the key again.'), condition(t)],
  blocked: () => hasMessages && 'Its waiting messages must be delivered or discarded first.',
  request: () => requestFor(t, { action: 'delete', ifRevision: t.revision }, ['delete', ...ifRevision(t)]),
})

/** @param {Target} t */
export const ringAlarm = t => repair(t, {
  label: 'Ring now', title: 'Ring the alarm now',
  says: () => [h('p', null, 'The alarm of key ', drawName(t.name), ' is delivered now, also if it is parked.'), condition(t)],
  request: () => requestFor(t, { action: 'ring-alarm', ifRevision: t.revision }, ['ring', ...ifRevision(t)]),
})

/** @param {Target} t */
export const cancelAlarm = t => repair(t, {
  label: 'Cancel alarm', title: 'Cancel the alarm', verb: 'Cancel the alarm',
  says: () => [h('p', null, 'The alarm of key ', drawName(t.name), ' will not ring, so the work that it stands for is not done. Only your program can set another.'), condition(t)],
  request: () => requestFor(t, { action: 'cancel-alarm', ifRevision: t.revision }, ['cancel', ...ifRevision(t)]),
})

/** @param {Target} t */
export const pauseKey = t => repair(t, {
  label: 'Pause', title: 'Pause the key',
  says: () => h('p', null, 'The messages to key ', drawName(t.name), ' and its alarm wait until you resume it. It still serves requests, and its messages to other keys are still delivered.'),
  request: () => requestFor(t, { action: 'pause' }, ['pause']),
})

/** @param {Target} t */
export const resumeKey = t => repair(t, {
  label: 'Resume', title: 'Resume the key',
  says: () => h('p', null, 'The waiting messages to key ', drawName(t.name), ' and its alarm are delivered again within 10 seconds.'),
  request: () => requestFor(t, { action: 'resume' }, ['resume']),
})

/**
 * Returns what a sheet shows after a change of many messages.
 * @param {string} verb
 */
const reportMessages = verb => (/** @type {Result} */ { messages = 0, hasMore }) =>
  h('p', null, `${verb} ${count(messages, 'message')}.`, Boolean(hasMore) && ' More may be left; repeat this for the rest.')

/** @param {Target} t */
export const retryMessages = t => repair(t, {
  label: 'Retry now', title: 'Retry the failing messages',
  says: () => h('p', null, 'The failing messages of key ', drawName(t.name), ' are delivered now, also those that are parked.'),
  request: () => requestFor(t, { action: 'retry-messages' }, ['retry']),
  shows: reportMessages('Retrying'),
})

const discardWarning = () => h('p', null, h('b', null, 'A discarded transfer stays debited, and is never credited.'), ' A message may have taken effect just before it is discarded.')

/**
 * @param {Target} t
 * @param {string} id
 * @param {Name} receiver
 */
export const discardMessage = (t, id, receiver) => repair(t, {
  label: 'Discard', title: 'Discard the message', confirm: t.group,
  says: () => [h('p', null, 'This discards one message from ', drawName(t.name), ' to ', drawName(receiver), '.'), discardWarning()],
  request: () => requestFor(t, { action: 'discard-messages', message: id }, ['discard', '--id', id]),
})

/** @param {Target} t */
export const discardAllMessages = t => repair(t, {
  label: 'Discard all', title: 'Discard all messages', confirm: t.group,
  says: () => [h('p', null, 'This discards all waiting messages of key ', drawName(t.name), ', including its timers and any that it has sent since the page read them.'), discardWarning()],
  request: () => requestFor(t, { action: 'discard-messages' }, ['discard', '--all']),
  shows: reportMessages('Discarded'),
})

/** @param {Target} t */
export const retryTasks = t => repair(t, {
  label: 'Retry now', title: 'Retry the failing tasks',
  says: () => h('p', null, 'The failing tasks and results of key ', drawName(t.name), ' are tried now, also those that are parked.'),
  request: () => requestFor(t, { action: 'retry-tasks' }, ['retry-tasks']),
})

/**
 * @param {Target} t
 * @param {string} id
 */
export const cancelTask = (t, id) => repair(t, {
  label: 'Cancel task', title: 'Cancel the task', confirm: t.group,
  says: () => h('p', null, 'Key ', drawName(t.name), ' gets a result with the error "cancelled". The connection of a run that has begun is closed, but the task may still have an effect.'),
  request: () => requestFor(t, { action: 'cancel-tasks', message: id }, ['cancel-tasks', '--id', id]),
})
