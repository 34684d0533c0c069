// Where a service is reached without TLS: its hosts, or a node's address, at the ports of its listeners.
import { h } from '../dom.js'
import { unreachable } from '../judge.js'
import { reach, splitAddress } from '../reach.js'
import { state } from '../store.js'
import { hostList } from './hosts.js'

/**
 * @typedef {{ port?: number, protocol?: string }} Listener
 * @typedef {{ listeners?: Listener[], hosts?: string[], pathPrefix?: string, https?: { allowHttp?: boolean }, internal?: object }} Service
 */

/**
 * Lists the addresses of a group's listeners of one protocol; false if it has none.
 * @param {{ service?: Service }} g
 * @param {'http' | 'tcp'} protocol
 */
export function listeners({ service }, protocol) {
  const proxy = proxyAddress()
  if (!service || service.internal || !proxy) return false
  if (protocol === 'http' && service.https && !service.https.allowHttp) return false // it only redirects

  const all = service.listeners?.length ? service.listeners : [{}]
  const ports = all.filter(l => (l.protocol ?? 'http') === protocol).map(l => l.port || proxy.port)
  if (ports.length === 0) return false

  const path = service.pathPrefix ?? ''
  const onAnyNode = (/** @type {number} */ port) => {
    const { host, note } = reach(proxy.host, port)
    const address = protocol === 'tcp' ? h('code', null, `${host}:${port}`) : httpLink(host, port, path)
    return h('li', null, address, ' ', h('span', { class: 'state' }, note || 'or any other node'))
  }

  if (protocol === 'tcp' || !service.hosts?.length) return hostList(ports.map(onAnyNode))
  return hostList(service.hosts.flatMap(host => ports.map(port => h('li', null, httpLink(host, port, path)))))
}

/** The shared listener of a node that responds. */
function proxyAddress() {
  /** @type {{ name: string, traffic?: string }[]} */
  const nodes = state.nodes
  const node = nodes.find(n => n.traffic && !unreachable(state).has(n.name))
  return node && splitAddress(node.traffic)
}

/**
 * A wildcard is no address, so it is no link.
 * @param {string} host
 * @param {number} port
 * @param {string} path
 */
function httpLink(host, port, path) {
  const address = `${host}${port === 80 ? '' : ':' + port}${path}`
  if (host.startsWith('*')) return address
  return h('a', { href: 'http://' + address, target: '_blank', rel: 'noopener noreferrer' }, address)
}
