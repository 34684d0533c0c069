// The address at which the browser reaches the nodes' listeners. It can differ from the one that the nodes report.
import { unreachable } from './judge.js'
import { link } from './net.js'
import { state } from './store.js'

/**
 * @typedef {{ name: string, api?: string, traffic?: string, http?: string, https?: string }} Node
 * @typedef {{ host: string, note: string }} Reach
 */

export const LOOPBACK = /^(127\.[\d.]+|localhost|\[::1\])(:\d+)?$/
const PRIVATE = /^((10|192\.168|172\.(1[6-9]|2\d|3[01])|100\.(6[4-9]|[7-9]\d|1[01]\d|12[0-7]))\.[\d.]+|\[f[cd].*)$/

/** Splits HOST:PORT. */
export function splitAddress(address = '') {
  const [, host = '', port] = address.match(/^(.+):(\d+)$/) ?? []
  return { host, port: Number(port) }
}

/**
 * Returns the host for a link, with a note if the link may not work. A host that is no node's address stays as it is.
 * @param {string} host
 * @param {number} port
 * @returns {Reach}
 */
export function reach(host, port) {
  /** @type {Node[]} */
  const nodes = state.nodes
  const node = nodes.find(n => [n.traffic, n.http, n.https].some(address => splitAddress(address).host === host))
  const isShared = nodes.some(n => splitAddress(n.traffic).port === port)
  const outer = outerAddress()
  if (node && outer && !isShared) return { host: outer, note: '' } // as in routing/siteurl

  const isOutOfReach = node && PRIVATE.test(host) && LOOPBACK.test(location.host)
  if (!isOutOfReach) return { host, note: outer && isShared ? 'if the firewall opens that port' : '' }

  // A node that advertises its API on loopback and listens elsewhere is in a container. One behind a tunnel advertises none.
  const isInContainer = !outer && LOOPBACK.test(node.api ?? '')
  return isInContainer ? { host: location.hostname, note: 'if that port is published' } : { host, note: 'in the nodes’ private network' }
}

/** The address of a machine that is up, from the login of `paceline ui`; '' without one. */
function outerAddress() {
  /** @type {{ node: string, address: string }[]} */
  const machines = link.machines
  const address = machines.find(m => !unreachable(state).has(m.node))?.address ?? ''
  return address.includes(':') ? `[${address}]` : address
}
