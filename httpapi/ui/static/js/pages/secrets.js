// Secrets can be set, and never read. A value is only in the field and in the body of its request.
import { act } from '../act.js'
import { h } from '../dom.js'
import { findingList, findingsAbout } from '../findings.js'
import { NAME, form, nameOr } from '../form.js'
import { when } from '../group/shared.js'
import { listingPage, loadListed, readAll } from '../listing.js'
import { memo } from '../memo.js'
import { may, state } from '../store.js'

/**
 * @typedef {{ name: string, version: number, updatedAt: string, updatedBy?: string, revision: number }} Secret
 * @typedef {import('../form.js').Form} Form
 */

const PATH = '/v1/secrets'
const VALUE = { name: 'value', label: 'Value', style: 'wide', input: { rows: 1, required: true, class: 'masked' } }

export function secrets() {
  return listingPage({
    title: 'Secrets', about: 'Passwords and keys for instances, registries and notifiers. A value can be replaced, but never read.',
    route: 'list-secrets', path: PATH, acts: [createSecret()], findings: findingList(findingsAbout(state, ['secret'], undefined)),
    heads: ['#Version', 'Last set', 'Used by'],
    row: (/** @type {Secret} */ s) => ({
      cells: [
        h('td', { class: 'n' }, s.version),
        h('td', null, when(s.updatedAt), s.updatedBy && h('small', null, ` by ${s.updatedBy}`)),
        h('td', { class: 'wraps' }, usersOf(s.name)),
      ],
      acts: [setSecret(s.name, s), deleteSecret(s)],
    }),
  })
}

const secretsByTemplate = memo((/** @type {any[]} */ templates) =>
  new Map(templates.map(t => [t.name, [t.registrySecret, ...Object.values(t.secrets ?? {}).map(use => use.secret)]])))

/**
 * Links to the notifiers that name a secret, and to the groups whose service or newest template version does.
 * @param {string} name
 */
function usersOf(name) {
  const templates = readAll('/v1/templates').value
  /** @type {any[]} */
  const groups = state.groups
  /** @type {any[]} */
  const notifiers = (may('list-notifiers', undefined) && readAll('/v1/notifiers').value) || []

  const ofGroup = (/** @type {any} */ g) => [g.service?.basicAuthSecret, g.service?.https?.secret, ...(templates && secretsByTemplate(templates).get(g.template)) ?? []]
  const links = [
    ...groups.filter(g => ofGroup(g).includes(name)).map(g => h('a', { href: '/ui/groups/' + g.name }, g.name)),
    ...notifiers.filter(n => [n.urlSecret, n.heartbeatUrlSecret].includes(name)).map(n => h('a', { href: '/ui/notifiers#' + n.name }, 'notifier ' + n.name)),
  ]
  return links.length > 0 ? links.map((link, k) => [k > 0 && ', ', link]) : '–'
}

/**
 * A single line loses the line end that a paste brings along, as at the CLI's prompt. Several lines stay as they are, as in a file.
 * @param {Form} f
 */
const valueOf = ({ draft: { value = '' } }) => value.replace(/^([^\n]+)\n$/, '$1')

/**
 * @param {string} verb
 * @param {string} name
 * @param {Form} f
 */
const requestOf = (verb, name, f) => ({
  method: 'PUT', path: `${PATH}/${name}`, headers: { 'Content-Type': 'application/octet-stream', ...f.condition },
  secret: valueOf(f), file: 'FILE', cli: ['secret', verb, name], stdin: valueOf(f).includes('\n') && 'FILE',
})

/** @param {Form} f */
const spaceWarning = f => /^\s|[^\S\n]$/.test(valueOf(f)) &&
  h('p', { class: 'short' }, 'The value begins or ends with white space, which is stored as part of it.')

export function createSecret() {
  return form({
    route: 'put-secret', label: 'New secret', verb: 'Create', title: 'New secret',
    values: () => ({}),
    fields: () => [{ name: 'name', label: 'Name', style: 'wide', input: NAME }, VALUE],
    says: f => [h('p', null, 'The value is stored encrypted, and cannot be shown again.'), spaceWarning(f)],
    request: f => requestOf('create', nameOr(f.draft.name), f),
  })
}

/**
 * Offers to replace the value of a secret.
 * @param {string} name
 * @param {Secret} [current]
 */
export function setSecret(name, current) {
  return form({
    route: 'put-secret', group: name, label: 'Replace value', verb: 'Replace', title: `Replace value of ${name}`, current, load: loadListed(PATH, name),
    values: () => ({}),
    fields: () => [{ ...VALUE, label: 'New value' }],
    says: f => [h('p', null, `Version ${f.base.version} cannot be restored afterwards. Instances that use the secret are replaced by a rollout.`), spaceWarning(f)],
    blocked: () => false,
    request: f => requestOf('update', name, f),
  })
}

/** @param {Secret} s */
function deleteSecret({ name, revision }) {
  return act({
    route: 'delete-secret', group: name, label: 'Delete', title: `Delete secret ${name}`, confirm: name,
    says: () => h('p', null, 'Its value will be lost. A secret that is still in use cannot be deleted.'),
    request: () => ({ method: 'DELETE', path: `${PATH}/${name}`, headers: { 'If-Match': `"${revision}"` }, cli: ['secret', 'delete', name] }),
  })
}
