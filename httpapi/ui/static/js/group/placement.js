// Which nodes a group runs on.
import { h } from '../dom.js'

/**
 * A line about the group's placement; false if it may run on any node.
 * @param {{everyNode?: boolean, zones?: string[], nodeLabels?: Record<string, string>}} group
 */
export function placement({ everyNode, zones = [], nodeLabels = {} }) {
  const labels = Object.entries(nodeLabels).map(([key, value]) => `${key}=${value}`)
  const where = [zones.length > 0 && ` in zone ${zones.join(' or ')}`, labels.length > 0 && ` with ${labels.join(', ')}`].filter(Boolean).join('')
  if (everyNode) return h('p', null, `Runs one instance on every node${where}.`)
  return where !== '' && h('p', null, `Runs only on nodes${where}.`)
}
