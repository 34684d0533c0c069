// A group's HTTPS hosts, each with the state of its certificate.
import { h } from '../dom.js'
import { LOOPBACK, splitAddress } from '../reach.js'
import { read, state } from '../store.js'
import { ago, count, now } from '../words.js'

/**
 * @typedef {{ host: string, state: string, notAfter?: string, progress?: string, blocked?: boolean, failure?: { reason: string } }} Certificate
 * @typedef {{ text: string, style: string }} Verdict
 */

const SHOWN = 5 // hosts above the fold

/**
 * Lists the hosts, those that need attention first; false for a group without HTTPS.
 * @param {{ name: string, service?: { hosts?: string[], pathPrefix?: string, https?: { secret?: string } } }} g
 */
export function httpsHosts({ name, service }) {
  if (!service?.https) return false

  /** @type {Certificate[]} */
  const certificates = certificatesOf(name).value?.items ?? []
  const hosts = (service.hosts ?? []).map(host => ({ host, ...verdictOf(certificates.find(c => c.host === host)) }))
  const port = portSuffix(service.https)
  const items = [...hosts.filter(x => x.style !== 'state'), ...hosts.filter(x => x.style === 'state')]
    .map(({ host, text, style }) => h('li', { key: host }, hostLink(host, port, service.pathPrefix ?? ''), ' ', h('span', { class: style }, text)))

  return hostList(items)
}

/**
 * A reading of the certificates of a group's hosts.
 * @param {string} group
 */
export const certificatesOf = group => read(`/v1/certificates?group=${group}&limit=100`, { every: 10_000 })

/**
 * Lists the first hosts, and folds the others away.
 * @param {object[]} items
 */
export function hostList(items) {
  const rest = items.slice(SHOWN)
  return [
    h('ul', null, items.slice(0, SHOWN)),
    rest.length > 0 && h('details', null, h('summary', null, count(rest.length, 'more host')), h('ul', null, rest)),
  ]
}

/**
 * A wildcard is no address, so it is no link.
 * @param {string} host
 * @param {string} port
 * @param {string} path
 */
function hostLink(host, port, path) {
  if (host.startsWith('*')) return host + path
  return h('a', { href: `https://${host}${port}${path}`, target: '_blank', rel: 'noopener noreferrer' }, host + path)
}

/**
 * The port of a link, as in routing/siteurl.
 * @param {{ secret?: string }} https
 */
function portSuffix({ secret }) {
  /** @type {{ https?: string }[]} */
  const nodes = state.nodes
  const { host, port } = splitAddress(nodes.find(n => n.https)?.https)
  const isMapped = !secret && !LOOPBACK.test(host)
  return !port || port === 443 || isMapped ? '' : ':' + port
}

/**
 * @param {Certificate | undefined} c undefined while it is not known
 * @returns {Verdict}
 */
export function verdictOf(c) {
  if (!c) return { text: '–', style: 'state' }

  const reason = c.failure?.reason ?? c.progress
  const why = reason ? `: ${reason}` : ''
  const left = c.notAfter ? ago(now(), Date.parse(c.notAfter)).replace('now', 'a moment') : ''

  switch (c.state) {
    case 'valid':
      return c.failure || c.blocked
        ? { text: `valid for ${left}, but not replaced${why}`, style: 'short' }
        : { text: `valid for ${left}`, style: 'state' }
    case 'expiring':
      return { text: `expires in ${left}${why}`, style: 'short' }
    case 'expired':
      return { text: `expired${why}`, style: 'failing' }
    case 'failed':
      return { text: `no certificate${why}`, style: 'failing' }
    default:
      return { text: `no certificate yet${why}`, style: c.blocked ? 'failing' : 'state' }
  }
}
