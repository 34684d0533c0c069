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
  pending: 'is pending', planned: 'is waiting for its node', starting: 'is starting', running: 'is running', stopping: 'is stopping',
  succeeded: 'succeeded', failed: 'failed', canceled: 'was canceled', unknown: 'has an unknown outcome',
}
const answers = { retry: 'It was retried.', accept: 'It was marked as done.' }

export const runs = g => known(read(pathOf(g, 'runs')), ({ items }) => {
  const busy = items.filter(r => !r.endedAt).length
  return [
    answer(busy ? `${count(busy, 'run is', 'runs are')} in progress` : items.length ? `The last run ${states[items[0].state]}` : 'No runs yet'),
    advice('A run is a one-off command, such as a migration, that uses the group’s program and settings:', `paceline run ${g.name} -- COMMAND`),
    entries(items.map(r => row(g, r))),
  ]
})

function row(g, r) {
  const open = param('run') === String(r.id) && output(r)
  return entry(r.id, [h('b', null, `Run ${r.id}`), h('small', null, r.first ? 'Migration for ' : 'Using ', versionName(r.release, g))], [
    r.ownCommand && !r.args ? h('p', null, 'The template’s own command') : h('code', null, (r.args ?? r.command).join(' ')),
    h('p', null, h('span', { class: !r.answer && ['failed', 'unknown'].includes(r.state) && 'short' }, `The run ${states[r.state]}. `),
      sentence(r.reason), answers[r.answer]),
    h('p', null, h('small', null, r.scheduledAt ? `Scheduled by ${r.cron} ` : ['Requested ', r.actor && `by ${r.actor} `], when(r.createdAt), r.node && `; ${r.endedAt ? 'ran on' : 'assigned to'} ${r.node}`,
      r.placedAt && r.endedAt && ` for ${ms(Date.parse(r.endedAt) - Date.parse(r.placedAt))}`, '. ',
      open ? h('a', { href: hrefOf(g, 'runs') }, 'Hide logs') : output(r))),
    open && runLog(r),
  ], !r.endedAt && r.state !== 'stopping' && runAct(g, r.id, 'stop', 'Stop', 'The command will be terminated. Changes it has already made are not reverted.'))
}

/** The last lines of a run that has an instance. */
export const runLog = r => known(read(`/v1/instances/${r.instance}/logs?tail=${TAIL}`, { load: loadText }), text =>
  h('pre', { class: 'log', tabindex: 0, role: 'group', 'aria-label': `The last ${TAIL} lines of run ${r.id}` }, text || 'No logs.'))

/** A link to the output of a run, if it has one that the caller may read. */
export const output = r => r.instance && may('get-instance-logs', r.group) &&
  h('a', { href: hrefOf({ name: r.group }, 'runs?run=' + r.id) }, `Logs for run ${r.id}`)

async function loadText(path) {
  const res = await call(path, { headers: { Accept: 'text/plain' } })
  if (!res.ok) throw new Error(capital((await res.json()).detail))
  return res.text()
}

export const runAct = (g, id, verb, label, text) => act({
  route: verb + '-run', group: g.name, label, title: `${label}: run ${id}`, says: () => h('p', null, text),
  request: () => ({ method: 'POST', path: pathOf(g, `runs/${id}/${verb}`), cli: ['runs', verb, g.name, String(id)] }),
})
