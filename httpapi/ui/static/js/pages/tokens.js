// API tokens. A new one is shown once, in its sheet, and is stored nowhere.
import { act, copyable } from '../act.js'
import { h } from '../dom.js'
import { findingList, findingsAbout } from '../findings.js'
import { NAME, form, nameOr } from '../form.js'
import { when } from '../group/shared.js'
import { listingPage } from '../listing.js'
import { state } from '../store.js'
import { names, now } from '../words.js'

/**
 * @typedef {{ name: string, role: string, groups?: string[], data?: string[], createdAt: string, createdBy?: string, expiresAt?: string, revision: number }} Token
 * @typedef {import('../form.js').Draft} Draft
 * @typedef {import('../form.js').Field} Field
 */

const PATH = '/v1/tokens'

/** @type {Record<string, string>} */
const RIGHTS = {
  viewer: 'read the state of the whole cluster, but no logs or variables',
  operator: 'read what a viewer reads, and also scale, change policies, and read logs and variables',
  deployer: 'do what an operator may, and change what runs, which is to run code on the nodes',
  admin: 'do everything: manage nodes, secrets and tokens, and read and write all data',
}

/** @type {[string, string][]} */
const LIFETIMES = [['24h', '1 day'], ['720h', '30 days'], ['2160h', '90 days'], ['8760h', '1 year'], ['', 'until revoked']]

export function tokens() {
  return listingPage({
    title: 'Tokens', about: 'Access for people and programs. Tokens from a node’s token file are not listed.',
    route: 'list-tokens', path: PATH, acts: [createToken()], findings: findingList(findingsAbout(state, ['token'], undefined)),
    heads: ['Role', 'Groups', 'Data', 'Created', 'Expires'],
    row: (/** @type {Token} */ t, all) => ({
      cells: [
        h('td', null, t.role, isOwn(t) && h('small', null, ' (you)')),
        h('td', { class: 'wraps' }, t.groups?.join(', ') || 'all'),
        h('td', { class: 'wraps' }, t.role === 'admin' ? 'all' : t.data?.join(', ') || 'none'),
        h('td', null, when(t.createdAt), t.createdBy && h('small', null, ` by ${t.createdBy}`)),
        expiry(t),
      ],
      acts: [revoke(t, all)],
    }),
  })
}

/** @param {Token} t */
const isOwn = t => /** @type {{ name?: string } | null} */ (state.caller)?.name === t.name

/** @param {Token} t */
function expiry({ expiresAt }) {
  if (!expiresAt) return h('td', null, 'never')

  const isOver = Date.parse(expiresAt) <= now()
  return h('td', { class: isOver && 'short' }, isOver && 'expired ', h('time', { datetime: expiresAt, title: expiresAt }, expiresAt.slice(0, 10)))
}

/**
 * A field for a list. Separators alone are refused: they look like a limit, and would set none.
 * @param {string} name
 * @param {string} label
 * @param {string} placeholder
 * @param {string} hint
 */
const listField = (name, label, placeholder, hint) => ({ name, label, hint, input: { placeholder, pattern: '.*[^,\\s].*', title: hint } })

/**
 * @param {Draft} draft
 * @returns {Field[]}
 */
function fieldsOf({ role }) {
  const limits = [
    listField('groups', 'Limited to groups', 'all', 'Names or patterns, such as shop-*'),
    listField('data', 'Data of keyspaces', 'none', 'Such as orders:r, carts:rw'),
  ]
  return [
    { name: 'name', label: 'Name', style: 'wide', input: NAME },
    { name: 'role', label: 'Role', options: Object.keys(RIGHTS).map(r => /** @type {[string, string]} */ ([r, r])) },
    { name: 'ttl', label: 'Valid for', options: LIFETIMES },
    ...role === 'admin' ? [] : limits,
  ]
}

/** @param {Draft} draft */
function grantOf(draft) {
  const listOf = (text = '') => draft.role === 'admin' ? [] : text.split(/[\s,]+/).filter(Boolean)
  return { name: nameOr(draft.name), role: draft.role, groups: listOf(draft.groups), data: listOf(draft.data), ttl: draft.ttl || undefined }
}

/** @param {Draft} draft */
function describeGrant(draft) {
  const { role, groups, data } = grantOf(draft)
  const reach = groups.length > 0 ? ` Beyond a viewer’s rights, it is limited to ${names(groups)}.` : ' It is not limited to any groups.'
  return h('p', { class: role === 'admin' && 'short', 'aria-live': 'polite' },
    `Whoever has this token may ${RIGHTS[role]}.`, role !== 'admin' && reach, data.length > 0 && ` It has access to the data of ${names(data)}.`)
}

function createToken() {
  return form({
    route: 'create-token', label: 'New token', verb: 'Create', title: 'New token',
    values: () => ({ role: 'viewer', ttl: '2160h' }),
    fields: ({ draft }) => fieldsOf(draft),
    says: ({ draft }) => describeGrant(draft),
    request: ({ draft }) => {
      const body = grantOf(draft)
      const flags = Object.entries({ role: body.role, groups: body.groups.join(), data: body.data.join(), ttl: body.ttl })
      return { method: 'POST', path: PATH, body, cli: ['token', 'create', body.name, ...flags.flatMap(([flag, value]) => value ? ['--' + flag, value] : [])] }
    },
    shows: ({ name, token }) => [
      h('p', null, `Token ${name} was created. Copy it now: it cannot be shown again.`),
      h('div', { class: 'shown-once' }, copyable('token', token, 'Copy')),
    ],
    remedy: ({ status }) => status === 409 && h('p', null, 'If you have never seen a token that the list shows, revoke it and create another.'),
  })
}

/**
 * @param {Token} t
 * @param {Token[]} all
 */
function revoke(t, all) {
  const created = all.filter(other => other.createdBy === 'token ' + t.name).map(other => other.name)

  return act({
    route: 'delete-token', label: 'Revoke', title: `Revoke token ${t.name}`, confirm: t.name,
    says: () => [
      h('p', null, 'The token stops working, and its sessions and streams end. Crons that it has written, and its unfinished runs, go on.'),
      created.length > 0 && h('p', { class: 'short' }, `The tokens that it has created stay valid: ${names(created)}.`),
      isOwn(t) && h('p', { class: 'short' }, 'You are signed in with this token, and will be signed out.'),
    ],
    request: () => ({ method: 'DELETE', path: `${PATH}/${t.name}`, headers: { 'If-Match': `"${t.revision}"` }, cli: ['token', 'delete', t.name] }),
  })
}
