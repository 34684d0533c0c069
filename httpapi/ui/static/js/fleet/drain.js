// Draining a node, with the planner's preview, and undoing it.
import { act } from '../act.js'
import { h } from '../dom.js'
import { known } from '../parts.js'
import { read } from '../store.js'
import { count, names } from '../words.js'
import { outdated } from './controls.js'

export function drain({ name, state, drain: drained }) {
  if (drained || state === 'draining') {
    return act({
      route: 'undrain-node', label: 'Undrain', title: `Undrain ${name}`,
      says: () => h('p', null, `${name} will accept new instances again. Instances still on it will stay; those already moved will not move back right away.`),
      request: () => ({ method: 'POST', path: `/v1/nodes/${name}/undrain`, body: {}, cli: ['node', 'undrain', name] }),
    })
  }
  let reason = ''
  return state === 'ready' && act({
    route: 'drain-node', label: 'Drain', title: `Drain ${name}`,
    says: () => [preview(name), h('label', { key: 'reason', class: 'field' }, 'Reason (optional)',
      h('input', { 'aria-label': 'Reason (optional)', maxlength: 200, value: reason, oninput: e => { reason = e.target.value } }))],
    request: () => ({ method: 'POST', path: `/v1/nodes/${name}/drain`, body: { reason }, cli: ['node', 'drain', name, ...reason && ['--reason', reason]] }),
  })
}

/** What a drain of the node does from now on. What finds no place comes first. */
export function preview(node) {
  const reading = read(`/v1/nodes/${node}/drain`, { every: 5000 })
  return h('div', { key: 'preview', class: 'drain-preview' }, outdated(reading), known(reading, ({ items }) => [
    h('p', { role: 'status' }, summary(items)),
    items.length > 0 && [
      h('ul', { tabindex: 0, 'aria-label': 'Planned moves' }, items.toSorted((a, b) => b.stay + b.end - a.stay - a.end).map(move)),
      h('small', null, 'This preview assumes that every replacement becomes healthy and that no group scales during the drain.')]]))
}

function summary(moves) {
  const part = (amount, verb) => {
    const [instances, copies] = ['group', 'keyspace'].map(kind => moves.reduce((n, m) => n + (m.kind === kind ? amount(m) : 0), 0))
    const what = [instances && count(instances, 'instance'), copies && count(copies, 'shard replica')].filter(Boolean)
    return what.length ? `${names(what)} will ${verb}. ` : ''
  }
  if (!moves.length) return 'Nothing to move. A drained node accepts no new instances.'
  return [part(m => m.count - m.stay - m.end, 'move'),
    h('b', { class: 'short' }, part(m => m.stay, 'stay on this node (no eligible target)'), part(m => m.end, 'stop without a replacement'))]
}

function move(m) {
  const where = [...Object.entries(m.to).map(([node, n]) => `${n} to ${node}`), m.stay && `${m.stay} will stay`, m.end && `${m.end} will stop`]
  return h('li', { key: m.kind + m.name }, h('b', null, m.name, m.kind === 'keyspace' && h('small', null, ' keyspace')),
    h('span', { class: m.stay + m.end ? 'short' : null }, where.filter(Boolean).join(', ')), m.reason && h('small', null, m.reason))
}
