// A group's rollouts: who began each and why, what it changed, and how it ended.
import { h } from '../dom.js'
import { known } from '../parts.js'
import { read } from '../store.js'
import { count } from '../words.js'
import { finding, goesBack, hasEnded, headline, isRestart, needsPerson, rate } from './gate.js'
import { changesLink, origin, p99 } from './rollout.js'
import { advice, answer, entries, entry, pathOf, versionName } from './shared.js'
import { goBack } from './steer.js'

export const rollouts = g => known(read(pathOf(g, 'rollouts')), ({ items }) => [
  answer(items.length === 0 ? 'No rollout is on record' : hasEnded(items[0]) ? `The group is on ${versionName(g, g)}` : `Rollout ${items[0].id} is under way`),
  advice('Every change of version is a rollout:', `paceline deploy ${g.name} PATH`),
  entries(items.map(r => entry(r.id,
    [h('b', null, r.from && !isRestart(r) && versionName(r.from, g) + ' → ', versionName(r.to, g)), h('small', null, `Rollout ${r.id}`)],
    [h('p', null, h('span', { class: (goesBack(r) || needsPerson(r)) && 'short' }, headline(r, g), '. '), finding(r)),
      r.canary && h('small', null, `Canary: ${measured(r.canary)}. Baseline: ${measured(r.baseline)}.`),
      r.changes && h('small', null, h('code', null, r.changes.join(', '))),
      h('p', null, h('small', null, origin(r), changesLink(g, r)))],
    wayBack(g, items, r.to.version) === r && goBack(g, items[0], r.to)))),
])

const measured = m => `${rate(m, 'errors')} errors in ${count(m?.requests, 'request')}, p99 ${p99(m)}`

/** The newest rollout that shows that another version of the group's template has worked. */
export const wayBack = (g, rollouts, version) => version !== g.version &&
  rollouts.find(r => r.state === 'succeeded' && r.to.template === g.template && r.to.version === version)
