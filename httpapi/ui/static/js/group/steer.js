// The acts on a rollout. Each names the rollout or run that it was offered for, so that it never hits a newer one.
import { h } from '../dom.js'
import { act } from '../act.js'
import { goesBack, hasEnded, isRestart, nextShare } from './gate.js'
import { runAct } from './runs.js'
import { pathOf, versionName } from './shared.js'

/** The acts that the state of a rollout allows. */
export function steering(g, r) {
  if (hasEnded(r) || goesBack(r)) return []
  const back = r.from && !r.rollback && goBack(g, r, r.from)
  if (r.asksAbout) {
    return [
      runAct(g, r.asksAbout, 'retry', 'Run again', 'The migration runs again. It may have done some or all of its work already, and may still be running.'),
      runAct(g, r.asksAbout, 'accept', 'Take as done', 'The migration does not run again. The rollout goes on as if it had succeeded.'), back]
  }
  const steer = (verb, label, text) => act({
    route: verb + '-group', group: g.name, label, title: `${label} the rollout of ${versionName(r.to, g)}`, says: () => h('p', null, text),
    request: () => ({ method: 'POST', path: pathOf(g, `${verb}?rollout=${r.id}`), cli: ['group', verb, g.name] }),
  })
  return [
    ['running', 'stalled'].includes(r.state) && steer('pause', 'Pause', 'It stays at its step, and each version keeps its traffic. Scaling goes on.'),
    r.state !== 'running' && steer('resume', 'Resume', 'It goes on with a new deadline. Launches that have failed so far no longer count.'),
    promote(g, r), back]
}

function promote(g, r) {
  const [share, ...later] = r.shares?.slice(r.passed ?? 0) ?? [], to = versionName(r.to, g)
  if (!nextShare(r) || share === 100 && r.share !== 100) return null
  let all = false
  const then = next => next < 100 ? `gets ${next} % of the traffic` : next ? 'gets all traffic once its instances are ready' : 'replaces all old instances'
  return act({
    route: 'promote-group', group: g.name, label: 'Promote', title: `Promote ${to}`,
    says: () => [
      h('p', null, share === 100 ? 'The old instances stop now. After that, going back takes new launches.'
        : `The step of ${share} % ends without a verdict, and ${to} ${then(later.find(s => !all || s === 100))}.`, r.state === 'paused' && ' The pause ends.'),
      later[0] < 100 && h('label', null, h('input', { type: 'checkbox', oninput: e => { all = e.target.checked } }), ' Skip the later canary steps too')],
    request: () => ({
      method: 'POST', path: pathOf(g, 'promote'), body: { rollout: r.id, share, all }, cli: ['group', 'promote', g.name, ...all ? ['--all'] : []],
    }),
  })
}

/** Goes back to a release that has worked; newest is the group's newest rollout. */
export function goBack(g, newest, release) {
  const name = versionName(release, g), version = release.template === g.template && release.version
  let reason = ''
  return act({
    route: 'rollback-group', group: g.name, label: 'Go back', title: `Go back to ${name}`,
    says: () => [
      h('p', null, !hasEnded(newest) && `The ${isRestart(newest) ? 'restart' : 'rollout'} of ${versionName(newest.to, g)} ends. `,
        `Instances of ${name} fill the group, without canary steps. No migration is undone.`),
      h('label', { class: 'field' }, 'Why (optional)', h('input', { name: 'reason', value: reason, oninput: e => { reason = e.target.value } }))],
    request: () => ({
      method: 'POST', path: pathOf(g, 'rollback?' + new URLSearchParams({ rollout: newest.id, ...version && { version }, ...reason && { reason } })),
      cli: ['group', 'rollback', g.name, ...version ? ['--to', String(version)] : [], ...reason ? ['--reason', reason] : []],
    }),
  })
}
