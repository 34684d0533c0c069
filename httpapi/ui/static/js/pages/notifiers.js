// Notifiers, with the state of their deliveries. Their URLs are secrets, so only the names of those are shown.
import { act } from '../act.js'
import { h } from '../dom.js'
import { findingList, findingsAbout } from '../findings.js'
import { NAME, flagsOf, form, nameOr, patchOf, valuesOf } from '../form.js'
import { when } from '../group/shared.js'
import { secretOptions } from '../group/variables.js'
import { listingPage } from '../listing.js'
import { get } from '../net.js'
import { state } from '../store.js'
import { count, sentence } from '../words.js'
import { createSecret } from './secrets.js'

/**
 * @typedef {import('../form.js').Draft} Draft
 * @typedef {import('../form.js').Field} Field
 * @typedef {{ failingSince?: string, lastError?: string, lastSuccessAt?: string }} Delivery
 * @typedef {{ pending: number, messages?: Delivery, heartbeats?: Delivery }} State
 * @typedef {{ name: string, urlSecret: string, heartbeatUrlSecret?: string, format?: string, minSeverity?: string, paused?: boolean, revision: number, state: State }} Notifier
 * @typedef {{ node: string, error?: string, heartbeat?: boolean, heartbeatError?: string }} Test
 */

const PATH = '/v1/notifiers'
const DEFAULTS = { format: 'json', minSeverity: 'warning' }

export function notifiers() {
  return listingPage({
    title: 'Notifiers', about: 'Webhooks that get a message for each problem, and for each failed rollout or run. Store the URL in a secret first.',
    route: 'list-notifiers', path: PATH, acts: [createSecret(), createNotifier()], findings: findingList(findingsAbout(state, ['notifier'], undefined)),
    heads: ['URL in secret', 'Reports', 'Messages', 'Heartbeats'],
    row: (/** @type {Notifier} */ n) => ({
      cells: [
        h('td', null, n.urlSecret),
        h('td', null, n.minSeverity === 'problem' ? 'problems' : 'problems and warnings', h('small', null, ` as ${n.format ?? DEFAULTS.format}`)),
        h('td', { class: 'wraps' }, n.paused ? 'paused' : delivery(n.state.messages), n.state.pending > 0 && `; ${count(n.state.pending, 'event')} waiting`),
        h('td', { class: 'wraps' }, n.heartbeatUrlSecret && !n.paused ? delivery(n.state.heartbeats) : '–'),
      ],
      acts: [testNotifier(n.name), editNotifier(n), deleteNotifier(n)],
    }),
  })
}

/** @param {Delivery} delivery */
function delivery({ failingSince, lastError, lastSuccessAt } = {}) {
  if (failingSince) return h('span', { class: 'short' }, 'failing since ', when(failingSince), `: ${lastError}`)
  return lastSuccessAt ? ['last delivered ', when(lastSuccessAt)] : 'none sent yet'
}

/**
 * @param {Draft} draft
 * @returns {Field[]}
 */
const fieldsOf = draft => [
  { name: 'urlSecret', flag: 'url-secret', label: 'Secret with the webhook’s URL', options: [['', 'choose one'], ...secretOptions(draft.urlSecret)], input: { required: true } },
  { name: 'format', flag: 'format', label: 'Format', options: { json: 'JSON', slack: 'Slack or Mattermost' } },
  { name: 'minSeverity', flag: 'min-severity', label: 'Report', options: { warning: 'problems and warnings', problem: 'only problems' } },
  { name: 'clusterName', flag: 'cluster-name', label: 'Cluster name in messages', input: { ...NAME, required: false, placeholder: 'production' } },
  { name: 'heartbeatUrlSecret', flag: 'heartbeat-url-secret', label: 'Secret with a heartbeat URL', options: [['', 'none'], ...secretOptions(draft.heartbeatUrlSecret)] },
  { name: 'paused', flag: 'paused', label: 'Paused', input: { type: 'checkbox' } },
]

function createNotifier() {
  return form({
    route: 'put-notifier', label: 'New notifier', verb: 'Create', title: 'New notifier',
    values: () => DEFAULTS,
    fields: ({ draft }) => [{ name: 'name', label: 'Name', style: 'wide', input: NAME }, ...fieldsOf(draft)],
    request: ({ draft, filled, condition }) => {
      const name = nameOr(draft.name)
      const given = filled.filter(f => f.flag)
      return { method: 'PUT', path: `${PATH}/${name}`, headers: condition, body: patchOf(draft, given), cli: ['notifier', 'create', name, ...flagsOf(draft, given)] }
    },
  })
}

/** @param {Notifier} current */
function editNotifier(current) {
  const path = `${PATH}/${current.name}`

  return form({
    route: 'patch-notifier', label: 'Edit', title: `Edit notifier ${current.name}`, current, load: query => get(path + query),
    values: n => valuesOf({ ...DEFAULTS, ...n }, fieldsOf({})),
    fields: ({ draft }) => fieldsOf(draft),
    request: ({ base, draft, changed, condition }) => ({
      method: 'PATCH', path, headers: condition, body: patchOf(draft, changed),
      cli: ['notifier', 'update', base.name, ...flagsOf(draft, changed), '--if-revision', base.revision],
    }),
  })
}

/** @param {string} name */
export function testNotifier(name) {
  const outcome = (/** @type {string} */ what, /** @type {string | undefined} */ error) =>
    h('p', { class: error && 'failing' }, error ? `The ${what} was not delivered. ${sentence(error)}` : `The ${what} was delivered.`)

  return act({
    route: 'test-notifier', label: 'Test', verb: 'Send', title: `Test notifier ${name}`,
    says: () => h('p', null, 'This node will send a test message, and a heartbeat if the notifier has a URL for one.'),
    request: () => ({ method: 'POST', path: `${PATH}/${name}/test`, cli: ['notifier', 'test', name] }),
    shows: (/** @type {Test} */ test) => [
      outcome('test message', test.error),
      test.heartbeat && outcome('heartbeat', test.heartbeatError),
      h('p', { class: 'none' }, `Sent from ${test.node}. Any voter can become the leader, so each must be able to reach the receiver.`),
    ],
  })
}

/** @param {Notifier} n */
function deleteNotifier({ name, revision }) {
  return act({
    route: 'delete-notifier', label: 'Delete', title: `Delete notifier ${name}`, confirm: name,
    says: () => h('p', null, 'The notifier and its undelivered events will be deleted. Its secrets stay.'),
    request: () => ({ method: 'DELETE', path: `${PATH}/${name}`, headers: { 'If-Match': `"${revision}"` }, cli: ['notifier', 'delete', name, '--if-revision', revision] }),
  })
}
