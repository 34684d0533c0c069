// Where a service is reached without TLS: its hosts, or a node's address, at the ports of its listeners.
import { h } from '../dom.js'
import { unreachable } from '../judge.js'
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

  const onAnyNode = h('span', { class: 'state' }, proxy.inner ? ` if that port is published; ${proxy.inner} in the nodes’ own network` : ' or any other node')
  if (protocol === 'tcp') return hostList(ports.map(port => h('li', null, h('code', null, `${proxy.host}:${port}`), onAnyNode)))

  const path = service.pathPrefix ?? ''
  if (!service.hosts?.length) return hostList(ports.map(port => h('li', null, httpLink(proxy.host, port, path), onAnyNode)))
  return hostList(service.hosts.flatMap(host => ports.map(port => h('li', null, httpLink(host, port, path)))))
}

/**
 * The shared listener of a node that responds. A node that has its API on loopback and its listener elsewhere is in a
 * container, whose own address a browser cannot reach; inner is that address then.
 */
function proxyAddress() {
  /** @type {{ name: string, api?: string, traffic?: string }[]} */
  const nodes = state.nodes
  const node = nodes.find(n => n.traffic && !unreachable(state).has(n.name))
  const [, host, port] = node?.traffic?.match(/^(.+):(\d+)$/) ?? []
  if (!host) return undefined

  const isPublished = isLoopback(node?.api) && !isLoopback(host) && isLoopback(location.host)
  return isPublished ? { host: location.hostname, port: Number(port), inner: host } : { host, port: Number(port) }
}

/** @param {string} [address] */
const isLoopback = (address = '') => /^(127\.[\d.]+|localhost|\[::1\])(:\d+)?$/.test(address)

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
