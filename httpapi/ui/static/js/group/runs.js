// A group's runs: commands that run once, such as migrations.
import { h } from '../dom.js'
import { act } from '../act.js'
import { call } from '../net.js'
import { known, param } from '../parts.js'
import { may, read } from '../store.js'
import { count, ms } from '../words.js'
import { advice, answer, capital, entries, entry, hrefOf, pathOf, sentence, versionName, when } from './shared.js'

const TAIL = 200
const states = {
  pending: 'waits to begin', planned: 'waits for its node', starting: 'is starting', running: 'is running', stopping: 'is stopping',
  succeeded: 'has succeeded', failed: 'has failed', canceled: 'was canceled', unknown: 'has an unknown outcome',
}
const answers = { retry: 'The answer was to run it again.', accept: 'It was taken as done.' }

export const runs = g => known(read(pathOf(g, 'runs')), ({ items }) => {
  const busy = items.filter(r => !r.endedAt).length
  return [
    answer(busy ? `${count(busy, 'run is', 'runs are')} under way` : items.length ? `The last run ${states[items[0].state]}` : 'No command has run yet'),
    advice('A run is a command that runs once with the group’s program and settings, such as a migration:', `paceline run ${g.name} -- COMMAND`),
    entries(items.map(r => row(g, r))),
  ]
})

function row(g, r) {
  const open = param('run') === String(r.id) && output(r)
  return entry(r.id, [h('b', null, `Run ${r.id}`), h('small', null, r.first ? 'Migration of ' : 'With ', versionName(r.release, g))], [
    h('code', null, r.command.join(' ')),
    h('p', null, h('span', { class: !r.answer && ['failed', 'unknown'].includes(r.state) && 'short' }, `It ${states[r.state]}. `),
      sentence(r.reason), answers[r.answer]),
    h('p', null, h('small', null, 'Asked for ', r.actor && `by ${r.actor} `, when(r.createdAt), r.node && `; on ${r.node}`,
      r.placedAt && r.endedAt && ` for ${ms(Date.parse(r.endedAt) - Date.parse(r.placedAt))}`, '. ',
      open ? h('a', { href: hrefOf(g, 'runs') }, 'Hide the output') : output(r))),
    open && known(read(`/v1/instances/${r.instance}/logs?tail=${TAIL}`, { load: loadText }), text =>
      h('pre', { class: 'log', tabindex: 0, role: 'group', 'aria-label': `The last ${TAIL} lines of run ${r.id}` }, text || 'It has written nothing.')),
  ], !r.endedAt && r.state !== 'stopping' && runAct(g, r.id, 'stop', 'Stop', 'The command is told to end. What it has done so far is not undone.'))
}

/** A link to the output of a run, if it has one that the caller may read. */
export const output = r => r.instance && may('get-instance-logs', r.group) &&
  h('a', { href: hrefOf({ name: r.group }, 'runs?run=' + r.id) }, `Output of run ${r.id}`)

async function loadText(path) {
  const res = await call(path, { headers: { Accept: 'text/plain' } })
  if (!res.ok) throw new Error(capital((await res.json()).detail))
  return res.text()
}

export const runAct = (g, id, verb, label, text) => act({
  route: verb + '-run', group: g.name, label, title: `${label}: run ${id}`, says: () => h('p', null, text),
  request: () => ({ method: 'POST', path: pathOf(g, `runs/${id}/${verb}`), cli: ['runs', verb, g.name, String(id)] }),
})
