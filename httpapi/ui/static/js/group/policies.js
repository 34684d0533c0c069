// A group's policies: each as a sentence, with what it makes of the present load.
import { h } from '../dom.js'
import { act } from '../act.js'
import { known } from '../parts.js'
import { read } from '../store.js'
import { count, names } from '../words.js'
import { addPolicy, changeOf, editPolicy, OPERATORS } from './policyform.js'
import { answer, entries, entry, pathOf, span, when } from './shared.js'

const MODES = {
  on: { is: 'on', label: 'Switch on', effect: 'It may change the size from the next evaluation on.' },
  shadow: { is: 'in shadow', label: 'Put in shadow', effect: 'It says what it would do, and never changes the size.' },
  off: { is: 'off', label: 'Switch off', effect: 'It keeps its settings, and proposes nothing.' },
}
export const modeOf = p => p.enabled === false ? 'off' : p.mode ?? 'on'

export function policies(g) {
  const why = read(pathOf(g, 'why')).value
  return known(read(pathOf(g, 'policies')), ({ items }) => {
    const on = items.filter(p => modeOf(p) === 'on')
    return [
      answer(on.length ? `${count(on.length, 'policy is', 'policies are')} on, for a size from ${g.minSize} to ${g.maxSize}`
        : `No policy is on, so the size stays at ${g.desired}`, addPolicy(g)),
      h('p', { class: 'none' }, items.length === 0 ? 'A policy lets the size follow the load or the clock. Try one in shadow first.'
        : on.length > 0 && why && `Now: ${[why.summary, ...why.held ?? []].join('; ')}.`),
      entries(items.map(p => row(g, p, why?.policies?.find(s => s.policy === p.name && s.mode === modeOf(p)), on.length === 1 && on[0] === p))),
    ]
  })
}

function row(g, p, status, isLast) {
  const mode = modeOf(p), present = mode !== 'off' && status?.reason ? `Now: ${status.reason.replace(/ \(shadow[^)]*\)$/, '')}. ` : ''
  const says = (...text) => () => h('p', null, text, isLast && ` No other policy is on, so the size stays at ${g.desired}.`)
  const enable = p.enabled === false // it overrules the mode
  return entry(p.name, [h('b', null, p.name), h('small', { class: 'mode ' + mode }, MODES[mode].is)],
    [h('p', { class: mode === 'off' && 'none' }, rule(p), p.fallback && ` Without data it proposes ${p.fallback.size}.`),
      (p.query || p.formula) && h('small', null, h('code', null, `${p.metric} = ${p.query || p.formula}`)),
      h('small', null, present, p.lastTriggeredAt && ['It last changed the size ', when(p.lastTriggeredAt), '.'])],
    editPolicy(g, p),
    Object.entries(MODES).map(([to, { label, effect }]) => to !== mode && act({
      route: 'patch-policy', group: g.name, label, title: `${label}: policy ${p.name}`, says: says(effect, ' ', to === 'on' && present),
      request: () => changeOf(g, p, { mode: to, ...enable && { enabled: true } }, ['--mode', to, ...enable ? ['--enabled'] : []]),
    })),
    act({
      route: 'delete-policy', group: g.name, label: 'Delete', title: `Delete policy ${p.name}`,
      says: says('Its settings are lost. To keep them, switch it off instead.'),
      request: () => ({ ...changeOf(g, p), method: 'DELETE', cli: ['policy', 'delete', g.name, p.name, '--if-revision', String(p.revision)] }),
    }))
}

/** What a policy does, in a sentence. */
function rule(p) {
  const s = p.schedule, amount = n => p.adjustmentType === 'percentage' ? n + ' %' : count(n, 'instance')
  if (s) {
    const limits = names([s.floor && `at least ${s.floor}`, s.ceiling != null && `at most ${s.ceiling}`].filter(Boolean))
    return [`Keeps ${limits} for ${span(s.duration)} from `, h('code', null, s.cron), `, ${s.timeZone ?? 'UTC'}.`]
  }
  if (p.type === 'target') return `Follows ${p.metric}: one instance carries ${p.target}.`
  if (p.type === 'predictive') return `Forecasts ${p.metric}: one instance carries ${p.target}, and may be overloaded ${p.above ?? 1} % of the time.`
  return [`${p.direction === 'up' ? 'Adds' : 'Removes'} ${amount(p.adjustment)} when ${p.metric} is ${OPERATORS[p.operator]} ${p.threshold}`,
    p.evaluationPeriods > 1 && ` for ${p.evaluationPeriods} evaluations`, p.steps?.map(s => `, ${amount(s.adjustment)} beyond ${s.threshold}`),
    p.cooldown && `, then waits ${span(p.cooldown)}`, '.']
}
