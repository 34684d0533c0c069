// A group's policies: each as a sentence, with what it makes of the present load.
import { h } from '../dom.js'
import { act } from '../act.js'
import { flagsOf, form, patchOf, valuesOf } from '../form.js'
import { get } from '../net.js'
import { known } from '../parts.js'
import { read } from '../store.js'
import { count, names } from '../words.js'
import { editTarget } from './edit.js'
import { answer, entries, entry, pathOf, span, when } from './shared.js'

const MODES = {
  on: { is: 'enabled', label: 'Enable', effect: 'The policy can scale the group starting with the next evaluation.' },
  shadow: { is: 'shadow mode', label: 'Use shadow mode', effect: 'The policy reports what it would do, but never scales the group.' },
  off: { is: 'disabled', label: 'Disable', effect: 'The policy keeps its settings, but is no longer evaluated.' },
}
export const modeOf = p => p.enabled === false ? 'off' : p.mode ?? 'on'

export function policies(g) {
  if (g.everyNode) return answer('This group runs one instance on every eligible node, so it has no policies')
  const why = read(pathOf(g, 'why')).value
  return known(read(pathOf(g, 'policies')), ({ items }) => {
    const on = items.filter(p => modeOf(p) === 'on')
    return [
      answer(on.length ? `${count(on.length, 'policy', 'policies')} enabled (min ${g.minSize}, max ${g.maxSize})`
        : `No policies are enabled, so the size stays at ${g.desired}`, editTarget(g), addPolicy(g)),
      h('p', { class: 'none' }, items.length === 0 ? 'Policies scale the group based on load or on a schedule. Try one in shadow mode first.'
        : on.length > 0 && why && `Status: ${[why.summary, ...why.blocked ?? [], ...why.held ?? []].join('; ')}.`),
      entries(items.map(p => row(g, p, why?.policies?.find(s => s.policy === p.name && s.mode === modeOf(p)), on.length === 1 && on[0] === p))),
    ]
  })
}

function row(g, p, status, isLast) {
  const mode = modeOf(p), present = mode !== 'off' && status?.reason ? `Status: ${status.reason.replace(/ \(shadow[^)]*\)$/, '')}. ` : ''
  const says = (...text) => () => h('p', null, text, isLast && ` No other policy is enabled, so the size stays at ${g.desired}.`)
  const enable = p.enabled === false // it overrules the mode
  return entry(p.name, [h('b', null, p.name), h('small', { class: 'mode ' + mode }, MODES[mode].is)],
    [h('p', { class: mode === 'off' && 'none' }, rule(p), p.fallback && ` Falls back to ${count(p.fallback.size, 'instance')} when there is no data.`),
      (p.query || p.formula) && h('small', null, h('code', null, `${p.metric} = ${p.query || p.formula}`), p.queryInterval && ` every ${p.queryInterval}`),
      h('small', null, present, p.lastTriggeredAt && ['Last triggered ', when(p.lastTriggeredAt), '.'])],
    editPolicy(g, p),
    Object.entries(MODES).map(([to, { label, effect }]) => to !== mode && act({
      route: 'patch-policy', group: g.name, label, title: `${label}${to === 'shadow' ? ' for' : ''} policy ${p.name}`, says: says(effect, ' ', to === 'on' && present),
      request: () => changeOf(g, p, { mode: to, ...enable && { enabled: true } }, ['--mode', to, ...enable ? ['--enabled'] : []]),
    })),
    act({
      route: 'delete-policy', group: g.name, label: 'Delete', title: `Delete policy ${p.name}`,
      says: says('The policy and its settings will be deleted.', mode !== 'off' && ' To keep them, disable it instead.'),
      request: () => ({ ...changeOf(g, p), method: 'DELETE', cli: ['policy', 'delete', g.name, p.name, '--if-revision', String(p.revision)] }),
    }))
}

/** What a policy does, in a sentence. */
function rule(p) {
  const s = p.schedule, amount = n => p.adjustmentType === 'percentage' ? n + '%' : count(n, 'instance')
  if (s) {
    const limits = names([s.floor && `at or above ${s.floor}`, s.ceiling != null && `at or below ${s.ceiling}`].filter(Boolean))
    return [`Keeps the size ${limits} for ${span(s.duration)}, starting at `, h('code', null, s.cron), `, ${s.timeZone ?? 'UTC'}.`]
  }
  if (p.type === 'target') return `Tracks ${p.metric} with a target of ${p.target} per instance.`
  if (p.type === 'predictive') return `Forecasts ${p.metric} with a target of ${p.target} per instance, which may be exceeded ${p.above ?? 1}% of the time.`
  return [`${p.direction === 'up' ? 'Adds' : 'Removes'} ${amount(p.adjustment)} when ${p.metric} is ${OPERATORS[p.operator]} ${p.threshold}`,
    p.evaluationPeriods > 1 && ` for ${p.evaluationPeriods} evaluations`, p.steps?.map(s => `, ${amount(s.adjustment)} beyond ${s.threshold}`),
    p.cooldown && `, with a ${span(p.cooldown)} cooldown`, '.']
}

// The form of a policy. An edit sends only the fields that were changed; the node checks them.

const OPERATORS = { greater: 'above', greater_equal: 'at least', less: 'below', less_equal: 'at most' }
const TYPES = { target: 'Target tracking', predictive: 'Predictive scaling', step: 'Step scaling', schedule: 'Scheduled scaling' }
const METRICS = ['requests', 'cpu', 'memory', 'inflight', 'waiting', 'responseTime']
const LOAD = ['target', 'predictive'], STEP = ['step'], CLOCK = ['schedule'], MEASURED = [...LOAD, ...STEP], ALL = Object.keys(TYPES)
const number = { type: 'number', step: 'any' }, whole = { type: 'number', min: 0 }, required = true

// Each field has its path in the API, its flag in the CLI, and the types of policy that have it. A rare one is folded away.
const field = (name, flag, label, types, { options, rare, ...input }) => ({ name, flag, label, types, options, rare, input })
const OF_NEW = [
  field('name', '', 'Name', ALL, { required, maxlength: 63, pattern: '[^.].*' }),
  field('type', 'type', 'Type', ALL, { options: TYPES }),
  field('mode', 'mode', 'Mode', ALL, { options: { on: 'Enabled', shadow: 'Shadow (dry run)', off: 'Disabled' } }),
]
const FIELDS = [
  field('metric', 'metric', 'Metric', MEASURED, { required, list: 'metrics' }),
  field('target', 'target', 'Target per instance', LOAD, { ...number, required }),
  field('above', 'above', 'Time above target (%)', ['predictive'], { ...number, placeholder: 1 }),
  field('operator', 'operator', 'Condition', STEP, { options: OPERATORS }),
  field('threshold', 'threshold', 'Threshold', STEP, { ...number, required }),
  field('evaluationPeriods', 'periods', 'Consecutive evaluations', STEP, { ...whole, min: 1, required }),
  field('direction', 'direction', 'Action', STEP, { options: { up: 'scale out', down: 'scale in' } }),
  field('adjustment', 'adjustment', 'Adjustment', STEP, { ...whole, min: 1, required }),
  field('adjustmentType', 'adjustment-type', 'Unit', STEP, { options: { absolute: 'instances', percentage: '% of current size' } }),
  field('cooldown', 'cooldown', 'Cooldown', STEP, { required }),
  field('schedule.cron', 'cron', 'Start (cron)', CLOCK, { required, placeholder: '0 8 * * mon-fri' }),
  field('schedule.timeZone', 'time-zone', 'Time zone', CLOCK, { placeholder: 'UTC' }),
  field('schedule.duration', 'duration', 'Duration', CLOCK, { required, placeholder: '10h' }),
  field('schedule.floor', 'floor', 'Minimum size', CLOCK, whole),
  field('schedule.ceiling', 'ceiling', 'Maximum size', CLOCK, whole),
  field('steps', 'step', 'Additional steps', STEP, { rare: true, placeholder: '80=2 90=3', pattern: String.raw`( *-?\d+(\.\d+)?=\d+( +|$))*` }),
  field('query', 'query', 'Prometheus query', MEASURED, { rare: true }),
  field('queryInterval', 'query-interval', 'Run the query every', MEASURED, { rare: true, placeholder: '5s' }),
  field('queryTimeout', 'query-timeout', 'Query timeout', MEASURED, { rare: true, placeholder: '1s' }),
  field('formula', 'formula', 'Formula', MEASURED, { rare: true, placeholder: 'requests + 5 * tasks' }),
  field('fallback.size', 'fallback', 'Fallback size (no data)', MEASURED, { ...whole, rare: true }),
  field('fallback.after', 'fallback-after', 'Fall back after', MEASURED, { rare: true, placeholder: '5m' }),
]

/** The fields that a draft has. A time for the fallback without its size would mean size 0. */
const fieldsOf = (draft, all) => all.filter(f => f.types.includes(draft.type) && (f.name !== 'fallback.after' || draft['fallback.size']))

const metrics = () => h('datalist', { id: 'metrics' }, METRICS.map(name => h('option', null, name)))

function addPolicy(g) {
  return form({
    route: 'put-policy', group: g.name, label: 'Add policy', title: `Add policy to ${g.name}`, says: metrics,
    values: () => ({
      type: 'target', mode: 'on', metric: g.service ? 'requests' : 'cpu',
      operator: 'greater', evaluationPeriods: '2', direction: 'up', adjustment: '1', adjustmentType: 'absolute', cooldown: '5m',
    }),
    fields: ({ draft }) => fieldsOf(draft, [...OF_NEW, ...FIELDS]),
    request: ({ draft, filled, condition }) => {
      const given = filled.filter(f => f.flag), name = draft.name || 'NAME'
      return {
        method: 'PUT', path: pathOf(g, 'policies/' + encodeURIComponent(name)), headers: condition,
        body: bodyOf(draft, given), cli: ['policy', 'create', g.name, name, ...policyFlags(draft, given)],
      }
    },
  })
}

function editPolicy(g, current) {
  return form({
    route: 'patch-policy', group: g.name, label: 'Edit', title: `Edit policy ${current.name}`, says: metrics,
    current, load: query => get(pathOf(g, `policies/${current.name}${query}`)),
    values: p => ({
      ...valuesOf(p, FIELDS), type: p.type ?? 'step',
      cooldown: span(p.cooldown ?? '0s'), steps: (p.steps ?? []).map(s => `${s.threshold}=${s.adjustment}`).join(' '),
    }),
    fields: ({ draft }) => fieldsOf(draft, FIELDS),
    request: ({ draft, changed, base }) =>
      changeOf(g, base, bodyOf(draft, changed), changed.every(f => draft[f.name]) ? policyFlags(draft, changed) : []), // no flag removes a field
  })
}

/** A patch that is refused if the policy has changed since it was read. If the list of flags is empty, the command reads the patch itself. */
const changeOf = (g, p, body, flags) => ({
  method: 'PATCH', path: pathOf(g, 'policies/' + p.name), headers: { 'If-Match': `"${p.revision}"` }, body, piped: flags?.length === 0,
  cli: ['policy', 'update', g.name, p.name, ...flags?.length ? flags : ['-f', '-'], '--if-revision', String(p.revision)],
})

const words = text => text.split(' ').filter(Boolean)
const policyFlags = (draft, fields) => fields.flatMap(f => f.name === 'steps' ? words(draft.steps).flatMap(step => ['--step', step]) : flagsOf(draft, [f]))

function bodyOf(draft, fields) {
  const body = patchOf(draft, fields)
  body.steps &&= words(body.steps).map(s => s.split('=').map(Number)).map(([threshold, adjustment]) => ({ threshold, adjustment }))
  if (body.fallback?.size === null) body.fallback = null
  return body
}
