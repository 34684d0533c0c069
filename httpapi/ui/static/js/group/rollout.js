// The rollout under way: both versions as rows of marks, with what was measured of each.
import { h } from '../dom.js'
import { instancesOf } from '../judge.js'
import { state } from '../store.js'
import { ago, ms, now, num, short } from '../words.js'
import { finding, gate, goesBack, hasEnded, headline, isRestart, millis, needsPerson, nextShare, rate, stages } from './gate.js'
import { output } from './runs.js'
import { capital, hrefOf, itemsOf, living, lookOf, versionName, when } from './shared.js'
import { steering } from './steer.js'

const REMEMBER = 90_000 // a rollout stays in sight so long after its end
const CROWD = 24        // more marks than that become counts
const looks = { healthy: 'healthy', coming: 'starting', leaving: 'draining', sick: 'unhealthy', doubt: 'out of reach' }

const newestRollout = g => state.rollouts.reduce((newest, r) => r.group === g.name && r.id > (newest?.id ?? 0) ? r : newest, null)

export function rollout(g) {
  const r = newestRollout(g)
  if (!r || g.deleting || hasEnded(r) && now() - Date.parse(r.endedAt) > REMEMBER) return null
  if (!r.from && (hasEnded(r) || r.state === 'running' && !r.run)) return null // the group starts, which its first line says
  const run = (r.asksAbout || r.run) && itemsOf(g, 'runs')?.find(run => run.id === (r.asksAbout || r.run))
  const migrating = run && run.state !== 'succeeded' && run.answer !== 'accept'
  const steps = stages(r, migrating)
  return h('section', { key: 'rollout', class: 'rollout' + (needsPerson(r) || goesBack(r) ? ' troubled' : ''), 'aria-label': 'Rollout' },
    h('div', { class: 'group-answer' }, h('h2', { 'aria-live': 'polite' }, headline(r, g)), h('div', { class: 'acts' }, steering(g, r))),
    h('p', { class: 'finding' }, finding(r), migrating && output(run)),
    h('p', { class: 'none' }, gate(r, g, migrating)),
    steps.length > 1 && h('ol', { class: 'stages', 'aria-label': 'Stages' }, steps.map(({ name, stands }) =>
      h('li', { class: stands, 'aria-current': stands === 'now' && 'step' }, name, ' ', h('small', null, stageNote(r, stands))))),
    sides(g, r),
    h('p', null, h('small', null, origin(r), changesLink(g, r))))
}

function stageNote(r, stands) {
  if (stands !== 'now') return stands !== 'ahead' && stands
  return r.share && r.share === nextShare(r) ? ago(r.shareSince) : 'now'
}

/** Why, by whom and when a rollout was begun. */
export const origin = r => [capital(r.reason), r.actor && `, by ${r.actor}`, ', ', when(r.startedAt), '. ']

export const changesLink = (g, r) => r.from?.template === g.template && r.to.template === g.template && !isRestart(r) &&
  h('a', { href: hrefOf(g, `versions?from=${r.from.version}&to=${r.to.version}`) }, `Compare v${r.from.version} and v${r.to.version}`)

export const p99 = m => ms(m?.requests && millis(m.p99) || null)

function sides(g, r) {
  const isNew = i => ['template', 'version', 'rollout', 'secretsAt'].every(field => i[field] === r.to[field])
  const judged = nextShare(r) < 100 && (!goesBack(r) || r.canary), split = !hasEnded(r) && (nextShare(r) || r.share)
  const pools = Map.groupBy(living(instancesOf(state, g.name)), i => isNew(i) ? 'new' : judged && i.baselineOf === r.id ? 'baseline' : 'old')
  const old = [...new Set([r.from ?? [], pools.get('old') ?? []].flat().map(i => versionName(i, g)))].join(', ')
  const side = (pool, name, share, m, role, baseline) => h('div', { key: pool, class: 'side ' + pool, role: 'group', 'aria-label': `${name}, ${pool}` },
    h('p', null, h('b', null, name), ' ', h('small', null, pool, split ? `, ${share} %` : '')),
    h('div', { class: 'marks' }, marks(pools.get(pool) ?? []), !pools.has(pool) && !baseline && h('small', null, 'no instance'),
      baseline && h('span', { key: 'baseline', class: 'marks baseline' }, marks(baseline), h('small', null, 'baseline'))),
    judged && h('dl', null, [[role + ' requests', num(m?.requests)], ['Errors', rate(m, 'errors')], ['4xx', rate(m, 'clientErrors')], ['p99', p99(m)]]
      .map(([label, value]) => h('div', null, h('dt', null, label),
        h('dd', { class: label === 'Errors' && m?.errors > m?.requests / 100 && 'failing' }, value)))))
  return h('div', { key: 'sides', class: 'sides' },
    old !== '' && side('old', old, 100 - (r.share ?? 0), r.baseline, 'Baseline', pools.get('baseline')),
    side('new', versionName(r.to, g), r.share ?? 0, r.canary, 'Canary'))
}

function marks(instances) {
  if (instances.length > CROWD) {
    const by = Map.groupBy(instances, lookOf)
    return Object.keys(looks).filter(l => by.has(l)).map(l =>
      h('span', { key: l, class: 'marks' }, h('i', { class: 'mark ' + l }), `${num(by.get(l).length)} ${looks[l]}`))
  }
  return instances.map(i => {
    const text = `${short(i.id)} on ${i.node}: ${looks[lookOf(i)]}`
    return h('a', { key: i.id, class: 'mark ' + lookOf(i), href: '/ui/instances/' + i.id, title: text, 'aria-label': text })
  })
}
