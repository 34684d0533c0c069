// How a group is reached, and what it reaches: maintenance, hosts, its internal address, its project, its links and its volumes.
import { h } from '../dom.js'
import { act } from '../act.js'
import { state } from '../store.js'
import { httpsHosts } from './hosts.js'
import { listeners } from './listeners.js'
import { span, templateOf, when } from './shared.js'
import { volumeSummary } from './volumes.js'

/**
 * @typedef {{ port: number, protocol?: string }} Internal
 * @typedef {{ hosts?: string[], pathPrefix?: string, https?: object, internal?: Internal, allowFrom?: string[], basicAuthSecret?: string }} Service
 * @typedef {{ name: string, template: string, version: number, project?: string, aliases?: string[], service?: Service }} Group
 * @typedef {{ group: string, since: string, actor?: string, page?: string, retryAfter?: string }} Maintenance
 * @typedef {{ group: string, as?: string }} Link
 */

/**
 * Lists what applies to the group; false if nothing does.
 * @param {Group} g
 */
export function access(g) {
  const all = {
    Maintenance: maintenance(g), HTTPS: httpsHosts(g), HTTP: listeners(g, 'http'), TCP: listeners(g, 'tcp'),
    Access: restrictions(g), Internal: internalAddress(g), Project: project(g), Links: links(g), Volumes: volumeSummary(g),
  }
  const rows = Object.entries(all)
    .filter(([, content]) => content)
    .map(([name, content]) => [h('dt', { key: name }, name), h('dd', { key: name + ' value' }, content)])

  return rows.length > 0 && h('dl', { key: 'access', class: 'group-access' }, rows)
}

/** @param {Group} g */
function maintenance(g) {
  /** @type {Maintenance[]} */
  const all = state.maintenances
  const m = all.find(m => m.group === g.name)
  if (!m) return false

  const end = act({
    route: 'end-maintenance', group: g.name, label: 'End', title: `End the maintenance of ${g.name}`,
    says: () => h('p', null, 'Requests will reach the instances again, and autoscaling will resume.'),
    request: () => ({ method: 'DELETE', path: `/v1/groups/${g.name}/maintenance`, cli: ['group', 'maintenance', g.name, '--off'] }),
  })
  return ['Started ', when(m.since), m.actor ? ` by ${m.actor}` : '', `, with Retry-After ${span(m.retryAfter ?? '1m')}`, m.page ? ' and its own page.' : '.', end]
}

/** @param {Group} g */
function restrictions({ service: { allowFrom, basicAuthSecret } = {} }) {
  const rules = [allowFrom && `from ${allowFrom.join(', ')}`, basicAuthSecret && `with a password of secret ${basicAuthSecret}`].filter(Boolean)
  return rules.length > 0 && `Only ${rules.join(', and ')}`
}

/** @param {Group} g */
function project(g) {
  if (!g.project) return false

  /** @type {Group[]} */
  const groups = state.groups
  const others = groups.filter(o => o.project === g.project && o !== g).map((o, k) => [k > 0 ? ', ' : ', with ', h('a', { href: '/ui/groups/' + o.name }, o.name)])
  return [g.project, others, g.aliases && h('span', { class: 'state' }, `; also reached as ${g.aliases.join(', ')}`)]
}

/** @param {Group} g */
function internalAddress(g) {
  const internal = g.service?.internal
  if (!internal) return false

  const address = `${internal.protocol === 'tcp' ? '' : 'http://'}127.0.0.1:${internal.port}`
  return [h('code', null, address), ' ', h('span', { class: 'state' }, 'on every node, or at its --internal-addr; not on any public listener')]
}

/** @param {Group} g */
function links(g) {
  /** @type {Link[]} */
  const list = templateOf(g).value?.links ?? []
  return list.length > 0 && h('ul', null, list.map(linkItem))
}

/** @param {Link} link */
function linkItem(link) {
  /** @type {Group[]} */
  const groups = state.groups
  const internal = groups.find(g => g.name === link.group)?.service?.internal
  if (!internal) return h('li', null, link.group, ' ', h('span', { class: 'failing' }, 'is no internal service'))

  const prefix = link.as ?? link.group.toUpperCase().replaceAll('-', '_')
  const variables = internal.protocol === 'tcp' ? `${prefix}_HOST and ${prefix}_PORT` : `${prefix}_URL`
  return h('li', null, h('a', { href: '/ui/groups/' + link.group }, link.group), ' ', h('span', { class: 'state' }, `port ${internal.port}, as ${variables}`))
}
