// What a group's row of the overview says about it: its version, and the URL that the status reports.
import { h } from './dom.js'
import { memo } from './memo.js'
import { reach } from './reach.js'
import { state } from './store.js'

/**
 * @typedef {{ hosts?: string[], https?: object, internal?: object, listeners?: { port?: number, protocol?: string }[] }} Service
 * @typedef {{ name: string, version: number, service?: Service }} Group
 * @typedef {{ group: string, state: string, from?: { version: number }, to: { version: number }, endedAt?: string }} Rollout
 * @typedef {{ groups?: { name: string, url?: string }[] }} Summary
 */

const urls = memo((/** @type {Summary} */ summary) => new Map(summary.groups?.map(g => [g.name, g.url])))

/**
 * Draws a group's version, or both versions during a rollout.
 * @param {Group} g
 */
export function version(g) {
  /** @type {Rollout[]} */
  const rollouts = state.rollouts
  const r = rollouts.find(r => r.group === g.name && !r.endedAt)
  const versions = r?.from ? [...new Set([r.from.version, r.to.version])] : [g.version]
  if (r?.state === 'rolling_back') versions.reverse()

  return h('small', { class: 'version' }, versions.map(v => 'v' + v).join(' → '))
}

/**
 * Draws a service's URL as a link, or says why it has none. It draws nothing for a group without a service.
 * @param {Group} g
 */
export function serviceURL({ name, service }) {
  if (!service) return false

  const reported = urls(state.summary).get(name)
  return h('div', { class: 'url' }, reported ? urlLink(reported) : h('small', null, describe(service, urls(state.summary).has(name))))
}

/** @param {string} reported */
function urlLink(reported) {
  const [, scheme, name, port = '', path] = reported.match(/^(https?:\/\/)(\[.*?\]|[^:/]+)(:\d+)?(\/.*)$/) ?? []
  if (!scheme) return reported

  const { host, note } = reach(name, Number(port.slice(1)) || (scheme === 'https://' ? 443 : 80))
  const origin = scheme + host + port
  return [
    h('a', { href: origin + path, target: '_blank', rel: 'noopener noreferrer' }, origin + (path === '/' ? '' : path)),
    note !== '' && [' ', h('small', null, note)],
  ]
}

/**
 * @param {Service} service
 * @param {boolean} isListed whether the status lists the group; it lists only the first 100
 */
function describe({ internal, https, hosts = [], listeners = [] }, isListed) {
  if (internal) return 'internal'
  if (!https && listeners.length > 0 && listeners.every(l => l.protocol === 'tcp')) return `TCP port ${listeners.map(l => l.port).join(', ')}`

  const host = hosts.find(host => !host.startsWith('*'))
  if (host && https && isListed) return `${host}, no HTTPS yet`
  return host ?? hosts[0] ?? '–'
}
