// A rollout in words: where it stands, and what lets it go on. Pure.
import { sentence, span, versionName } from './shared.js'

export const hasEnded = r => ['succeeded', 'rolled_back', 'superseded'].includes(r.state)
export const goesBack = r => r.state === 'rolling_back' || r.state === 'rolled_back'
/** The share of the stage that the rollout has to pass; undefined if none is left. */
export const nextShare = r => r.shares?.[r.passed ?? 0]
export const isRestart = r => r.from?.template === r.to.template && r.from.version === r.to.version
export const needsPerson = r => r.state === 'stalled' || r.state === 'failed' || Boolean(r.stuck || r.asksAbout)

export function headline(r, g) {
  const to = versionName(r.to, g), it = `The ${isRestart(r) ? 'restart of' : r.rollback ? 'return to' : 'rollout of'} ${to}`
  if (r.asksAbout) return `${it} waits for your answer`
  const stands = {
    paused: 'is paused', stalled: 'has stalled', failed: 'has failed', succeeded: 'has succeeded', superseded: 'was superseded',
    rolling_back: r.stuck ? 'is stuck on its way back' : 'is being taken back', rolled_back: 'was taken back',
  }[r.state]
  if (stands) return `${it} ${stands}`
  if (r.share) return r.share === 100 ? `${to} has all the traffic` : `${to} is on trial with ${r.share} % of the traffic`
  return r.replaced ? `${it} has replaced ${Math.min(r.replaced, g.desired)} of ${g.desired}` : `${it} has begun`
}

/** What the leader says about the rollout. */
export const finding = r => sentence(r.outcome || r.waiting) + sentence(r.stuck)

/** What must happen for the rollout to go on. */
export function gate(r, g, migrating) {
  const { canaryTime = '2m', bake = '10s', keep = '5m', autoRollback = true } = g.update ?? {}
  const share = nextShare(r), to = versionName(r.to, g), from = r.from && versionName(r.from, g)
  const otherwise = autoRollback ? 'it is taken back' : 'the rollout stops and waits for you'
  if (hasEnded(r)) return ''
  if (r.asksAbout) return 'Look at the machine and the database first. Then run the migration again, or take it as done.'
  if (goesBack(r)) return `It ends when the new instances have stopped and ${from} fills the group.`
  if (r.state === 'paused') return `It stays at this step until you resume it.${from && !r.rollback ? ` If ${to} fails meanwhile, ${otherwise}.` : ''}`
  if (r.state === 'failed') return from ? `${from} fills the group until you resume or go back.` : 'No version has worked yet, so the group keeps trying.'
  if (migrating) return `No instance of ${to} starts before its migration has succeeded.`
  if (share < 100) return `The step passes after ${span(canaryTime)}, once enough requests show ${to} no worse than ${from}. If it is worse, ${otherwise}.`
  if (share && r.share === 100) return `${from} stays for ${span(keep)} after the switch, so going back takes no launch.`
  if (share) return `All traffic switches at once when every instance of ${to} has been healthy for ${span(bake)}.`
  return r.rollback || !from ? `It ends when healthy instances of ${to} fill the group.` : `A new instance counts once it has been healthy for ${span(bake)}.`
}

/** The stages as { name, stands }, which is "passed", "now", "stopped" or "ahead". */
export function stages(r, migrating) {
  const names = [...r.run ? ['Migration'] : [], ...(r.shares ?? []).map(s => s < 100 ? `Canary ${s} %` : 'Switch'), 'All instances']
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
  return `${percent === 0 ? 0 : percent < 0.1 ? '< 0.1' : percent.toFixed(1)} %`
}
