// The rollout under way: both versions as rows of marks, with what was measured of each.
import { h } from '../dom.js'
import { act } from '../act.js'
import { differences } from '../difference.js'
import { instancesOf } from '../judge.js'
import { known } from '../parts.js'
import { asCLI } from '../shell.js'
import { read, state } from '../store.js'
import { hasFailedWatch, isWatched, watchClause, watchGate } from '../watch.js'
import { ago, clock, count, ms, now, num, outcomeOf, short } from '../words.js'
import { failureOf } from './failure.js'
import { output, runAct } from './runs.js'
import { capital, hasVolumes, hrefOf, itemsOf, living, lookOf, pathOf, sentence, span, versionName, when } from './shared.js'

const REMEMBER = 90_000 // a rollout stays in sight so long after its end
const REMEMBER_HARM = 3600_000 // as long as the warning in the status
const CROWD = 24        // more marks than that become counts
const looks = { healthy: 'healthy', coming: 'starting', leaving: 'draining', sick: 'unhealthy', doubt: 'unknown' }

export const newestRollout = g => state.rollouts.reduce((newest, r) => r.group === g.name && r.id > (newest?.id ?? 0) ? r : newest, null)

/** A rollout stays in sight through its watch, and for longer if the watch has found signs of harm. */
function isForgotten(r) {
  if (!hasEnded(r) || isWatched(r)) return false
  return now() - Date.parse(r.watch?.since ?? r.endedAt) > (hasFailedWatch(r) ? REMEMBER_HARM : REMEMBER)
}

function shownRollout(g) {
  const r = newestRollout(g)
  if (!r || g.deleting || isForgotten(r)) return null
  return !r.from && (hasEnded(r) || r.state === 'running' && !r.run) ? null : r // the group starts, which its first line says
}

/** Whether the card of a group's rollout is in sight, with the error of a failed instance if there is one. */
export const showsFailure = g => ![undefined, 'succeeded'].includes(shownRollout(g)?.state)

export function rollout(g) {
  const r = shownRollout(g)
  if (!r) return null
  const run = (r.asksAbout || r.run) && itemsOf(g, 'runs')?.find(run => run.id === (r.asksAbout || r.run))
  const migrating = run && run.state !== 'succeeded' && run.answer !== 'accept'
  const steps = stages(r, migrating)
  return h('section', { key: 'rollout', class: 'rollout' + (needsPerson(r) || goesBack(r) || hasFailedWatch(r) ? ' troubled' : ''), 'aria-label': 'Rollout' },
    h('div', { class: 'group-answer' }, h('h2', { 'aria-live': 'polite' }, headline(r, g)), h('div', { class: 'acts' }, steering(g, r))),
    h('p', { class: 'finding' }, finding(r), migrating && output(run)),
    h('p', { class: 'none' }, gate(r, g, migrating)),
    showsFailure(g) && failureOf(g, r.to, r.startedAt),
    steps.length > 1 && h('ol', { class: 'stages', 'aria-label': 'Stages' }, steps.map(({ name, stands }) =>
      h('li', { class: stands, 'aria-current': stands === 'now' && 'step' }, name, ' ', h('small', null, stageNote(r, stands))))),
    sides(g, r),
    r.watch?.old && h('p', null, watchFigures(r, g)),
    h('p', null, h('small', null, origin(r), changesLink(g, r))))
}

function stageNote(r, stands) {
  if (stands !== 'now') return stands !== 'ahead' && stands
  return r.share && r.share === nextShare(r) ? ago(r.shareSince) : 'in progress'
}

/** Why, by whom and when a rollout was begun. */
export const origin = r => [capital(r.reason), r.actor && `, by ${r.actor}`, ', ', when(r.startedAt), '. ']

export const changesLink = (g, r) => r.from?.template === g.template && r.to.template === g.template && !isRestart(r) &&
  h('a', { href: hrefOf(g, `versions?from=${r.from.version}&to=${r.to.version}`) }, `Compare v${r.from.version} and v${r.to.version}`)

export const measured = m => `${rate(m, 'errors')} errors in ${count(m?.requests, 'request')}, p99 ${p99(m)}`

/** The measurements behind the state of a rollout's watch. */
export const watchFigures = (r, g) => h('small', null, `${versionName(r.to, g)}: ${measured(r.watch.new)}. ${versionName(r.from, g)}: ${measured(r.watch.old)}.`)

export const p99 = m => ms(m?.requests && millis(m.p99) || null)

function sides(g, r) {
  const isNew = i => ['template', 'version', 'rollout', 'secretsAt'].every(field => i[field] === r.to[field])
  const judged = nextShare(r) < 100 && (!goesBack(r) || r.canary), split = !hasEnded(r) && (nextShare(r) || r.share)
  const pools = Map.groupBy(living(instancesOf(state, g.name)), i => isNew(i) ? 'new' : judged && i.baselineOf === r.id ? 'baseline' : 'old')
  const old = [...new Set([r.from ?? [], pools.get('old') ?? []].flat().map(i => versionName(i, g)))].join(', ')
  const side = (pool, name, share, m, role, baseline) => h('div', { key: pool, class: 'side ' + pool, role: 'group', 'aria-label': `${name}, ${pool}` },
    h('p', null, h('b', null, name), ' ', h('small', null, pool, split ? `, ${share}%` : '')),
    h('div', { class: 'marks' }, marks(pools.get(pool) ?? []), !pools.has(pool) && !baseline && h('small', null, 'no instances'),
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

// A rollout in words: where it stands, and what lets it go on. Pure.

export const hasEnded = r => ['succeeded', 'rolled_back', 'superseded'].includes(r.state)
const wasRolledBack = r => r.state === 'rolled_back' || (r.state === 'succeeded' && Boolean(r.reverts))
export const goesBack = r => r.state === 'rolling_back' || r.state === 'rolled_back'
/** The share of the stage that the rollout has to pass; undefined if none is left. */
const nextShare = r => r.shares?.[r.passed ?? 0]
export const isRestart = r => r.from?.template === r.to.template && r.from.version === r.to.version
export const needsPerson = r => r.state === 'stalled' || r.state === 'failed' || Boolean(r.stuck || r.asksAbout)

export function headline(r, g) {
  const to = versionName(r.to, g), it = `The ${isRestart(r) ? 'restart of' : r.rollback ? 'rollback to' : 'rollout of'} ${to}`
  if (r.asksAbout) return `${it} needs your decision`
  const stands = {
    paused: 'is paused', stalled: 'has stalled', failed: 'failed', succeeded: 'succeeded' + watchClause(r), superseded: 'was superseded',
    rolling_back: r.stuck ? 'is stuck rolling back' : 'is being rolled back', rolled_back: 'was rolled back',
  }[r.state]
  if (stands) return `${it} ${stands}`
  if (r.share) return r.share === 100 ? `${to} is receiving all traffic` : `Canary ${to} is receiving ${r.share}% of traffic`
  return r.replaced ? `${it} has replaced ${Math.min(r.replaced, g.desired)} of ${count(g.desired, 'instance')}` : `${it} has started`
}

/** What the leader says about the rollout. */
export const finding = r => sentence(r.watch?.outcome || outcomeOf(r) || r.waiting) + sentence(r.stuck)

/** What must happen for the rollout to go on. */
export function gate(r, g, migrating) {
  const { canaryTime = '2m', bake = '10s', keep = '5m', autoRollback = true } = g.update ?? {}
  const share = nextShare(r), to = versionName(r.to, g), from = r.from && versionName(r.from, g)
  const otherwise = autoRollback ? 'it is rolled back' : 'the rollout stops until you intervene'
  if (hasEnded(r)) return watchGate(r, from, clock)
  if (r.asksAbout) return 'Check the node and the database first. Then retry the migration, or mark it as done.'
  if (goesBack(r)) return `The rollback completes when the new instances have stopped and ${from} is back at the desired size.`
  if (r.state === 'paused') return `The rollout stays at this step until you resume it.${from && !r.rollback ? ` If ${to} fails while paused, ${otherwise}.` : ''}`
  if (r.state === 'failed') return from ? `The group runs ${from} until you resume or roll back.` : 'There is no stable version to roll back to, so the group keeps retrying.'
  if (migrating) return `Instances of ${to} start only after the migration succeeds.`
  if (share < 100) return `This step passes after ${span(canaryTime)}, once enough requests show that ${to} performs no worse than ${from}. If it performs worse, ${otherwise}.`
  if (share && r.share === 100) return `${from} keeps running for ${span(keep)} after the switch, so you can roll back without launching new instances.`
  if (share) return `All traffic switches at once when every instance of ${to} has been healthy for ${span(bake)}.`
  if (r.rollback || !from) return `It completes when ${to} is healthy at the desired size.`
  const isDefault = g.update?.bake == null && g.update?.maxSurge == null
  return `${isDefault ? 'At least the first' : 'Each'} new instance must stay healthy for ${span(bake)} to count as ready.`
}

/** The stages as { name, stands }, which is "passed", "now", "stopped" or "ahead". */
function stages(r, migrating) {
  const names = [...r.run ? ['Migration'] : [], ...(r.shares ?? []).map(s => s < 100 ? `Canary ${s}%` : 'Traffic switch'), 'Full rollout']
  const at = r.state === 'succeeded' ? names.length : migrating ? 0 : (r.passed ?? 0) + (r.run ? 1 : 0)
  return names.map((name, k) => ({ name, stands: k < at ? 'passed' : k > at ? 'ahead' : goesBack(r) || r.state === 'failed' ? 'stopped' : 'now' }))
}

const UNITS = { ns: 1e-6, µs: 1e-3, ms: 1, s: 1000, m: 60_000, h: 3600_000 }

/** The milliseconds of a duration of the API, such as "1m3.5s". */
export const millis = text => [...text.matchAll(/([\d.]+)(\D+)/g)].reduce((sum, [, n, unit]) => sum + n * UNITS[unit], 0)

/** A count of a measurement as a share of its requests. One error in a million is not 0. */
export function rate(m, field) {
  if (!m?.requests) return '–'
  const percent = 100 * m[field] / m.requests
  return `${percent === 0 ? 0 : percent < 0.1 ? '< 0.1' : percent.toFixed(1)}%`
}

// The acts on a rollout. Each names the rollout or run that it was offered for, so that it never hits a newer one.

const command = (verb, g, r) => ['group', verb, g.name, '--if-rollout', String(r.id)]

/** The acts that the state of a rollout allows. */
export function steering(g, r) {
  if ((isWatched(r) || r.watch?.state === 'reported') && !isRestart(r)) return [goBack(g, r, r.from)]
  if (hasEnded(r) || goesBack(r)) return []
  const back = r.from && !r.rollback && goBack(g, r, r.from)
  if (r.asksAbout) {
    return [
      runAct(g, r.asksAbout, 'retry', 'Retry', 'The migration will run again. The previous attempt may have partly or fully completed, and may still be running.'),
      runAct(g, r.asksAbout, 'accept', 'Mark as done', 'The migration will not run again. The rollout continues as if it had succeeded.'), back]
  }
  const steer = (verb, label, text) => act({
    route: verb + '-group', group: g.name, label, title: `${label} the rollout of ${versionName(r.to, g)}`, says: () => h('p', null, text),
    request: () => ({ method: 'POST', path: pathOf(g, `${verb}?rollout=${r.id}`), cli: command(verb, g, r) }),
  })
  return [
    ['running', 'stalled'].includes(r.state) && steer('pause', 'Pause', 'The rollout stays at its current step, and the traffic split does not change. Autoscaling continues.'),
    r.state !== 'running' && steer('resume', 'Resume', 'The rollout continues with a new deadline. Earlier launch failures no longer count against it.'),
    promote(g, r), back]
}

function promote(g, r) {
  const [share, ...later] = r.shares?.slice(r.passed ?? 0) ?? [], to = versionName(r.to, g)
  if (!nextShare(r) || share === 100 && r.share !== 100) return null
  let all = false
  const then = next => next < 100 ? `receives ${next}% of traffic` : next ? 'receives all traffic once its instances are ready' : 'replaces all old instances'
  return act({
    route: 'promote-group', group: g.name, label: 'Promote', title: `Promote ${to}`,
    says: () => [
      h('p', null, share === 100 ? 'The old instances will stop now. After that, a rollback has to launch new instances.'
        : `The rest of the ${share}% canary analysis is skipped, and ${to} ${then(later.find(s => !all || s === 100))}.`, r.state === 'paused' && ' This also resumes the rollout.'),
      later[0] < 100 && h('label', null, h('input', { type: 'checkbox', oninput: e => { all = e.target.checked } }), ' Also skip the remaining canary steps')],
    request: () => ({
      method: 'POST', path: pathOf(g, 'promote'), body: { rollout: r.id, share, all },
      cli: [...command('promote', g, r), '--if-share', String(share), ...all ? ['--all'] : []],
    }),
  })
}

/** Goes back to a release that has worked; newest is the group's newest rollout. */
export function goBack(g, newest, release) {
  const name = versionName(release, g), version = release.template === g.template && release.version
  let reason = ''
  const cli = () => [...command('rollback', g, newest), ...version ? ['--to', String(version)] : [], ...reason ? ['--reason', reason] : []]
  return act({
    route: 'rollback-group', group: g.name, label: 'Roll back', title: `Roll back to ${name}`,
    says: () => [
      h('p', null, !hasEnded(newest) && `The ${isRestart(newest) ? 'restart' : 'rollout'} of ${versionName(newest.to, g)} will be canceled. `,
        `The group will return to ${name}, without canary steps. Migrations are not reverted.`),
      Boolean(version) && version !== g.version && known(read(`/v1/templates/${g.template}/diff?from=${g.version}&to=${version}`), diff => differences(diff.items ?? [])),
      wasRolledBack(newest) && h('p', { class: 'short' }, `The last rollout was already rolled back: the group is on ${versionName(g, g)}.`),
      hasVolumes(g) && h('p', { class: 'short' }, `The data on its volumes is not rolled back, so ${name} must be able to read it. `,
        'The group is unavailable while its instance is replaced.'),
      h('label', { key: 'reason', class: 'field' }, 'Reason (optional)', h('input', { name: 'reason', value: reason, oninput: e => { reason = e.target.value } }))],
    request: () => ({
      method: 'POST', path: pathOf(g, 'rollback?' + new URLSearchParams({ rollout: newest.id, ...version && { version }, ...reason && { reason } })),
      cli: cli(),
    }),
    remedy: ({ hint }) => {
      const flags = hint?.match(/--change-volumes|--confirm [\w.]+/)?.[0].split(' ')
      return flags && h('p', null, 'To roll back anyway, run: ', h('code', null, asCLI({ cli: [...cli(), ...flags] })))
    },
  })
}
