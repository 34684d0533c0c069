// What the parts of a group's page share.
import { h } from '../dom.js'
import { command } from '../hint.js'
import { unreachable } from '../judge.js'
import { look } from '../lineup.js'
import { memo } from '../memo.js'
import { param, setParams, table } from '../parts.js'
import { read, state } from '../store.js'
import { ago, num, short } from '../words.js'

const PAGE = 25

export const pathOf = (g, rest) => `/v1/groups/${g.name}/${rest}`
export const hrefOf = (g, part) => `/ui/groups/${g.name}${part && '/' + part}`
/** The items of a listing below a group; undefined while they are not known. */
export const itemsOf = (g, rest, options) => read(pathOf(g, rest), options).value?.items

/** A reading of the template version that the group runs. */
export const templateOf = g => read(`/v1/templates/${g.template}/versions/${g.version}`, { every: 60_000 })
export const volumesOf = g => state.volumes.filter(v => v.group === g.name)
export const hasVolumes = g => volumesOf(g).some(v => v.attached) || state.volumes.some(v => v.guests?.includes(g.name))

export const living = memo(instances => instances.filter(i => !['stopped', 'failed', 'lost'].includes(i.state)))
export const lookOf = i => look(i, unreachable(state).has(i.node))
/** Names a release or an instance as "v7"; with its template if that is not the group's. */
export const versionName = (of, g) => `${of.template === g.template ? '' : of.template + ' '}v${of.version}`

export const capital = text => text.charAt(0).toUpperCase() + text.slice(1)
/** Drops the zeros of a duration of the API: "2m" for "2m0s". */
export const span = text => text.replace(/(\dm)0s\b/g, '$1').replace(/(\dh)0m\b/g, '$1')
export const sentence = text => text ? capital(span(text)) + '. ' : ''
export const when = at => h('time', { datetime: at, title: at }, ago(at) === 'now' ? 'just now' : ago(at) + ' ago')

/** The first line of a part, with its acts. */
export const answer = (text, ...acts) => h('div', { class: 'group-answer' }, h('h2', null, text), h('div', { class: 'acts' }, acts))
/** Says what to do, with the command that does it. */
export const advice = (text, line) => h('p', { class: 'none' }, text, ' ', command(line))
/** A row of a list: its name, what there is to say, and its acts. */
export const entry = (key, name, text, ...acts) => h('li', { key }, h('div', null, name), h('div', null, text), h('div', { class: 'acts' }, acts))
export const entries = list => h('ul', { class: 'group-entries' }, list)

export const instanceLink = i => h('a', { href: '/ui/instances/' + i.id, 'data-row': '' },
  h('i', { class: 'mark ' + lookOf(i) }), h('code', null, short(i.id)))

/** A table of the page of items that the address asks for. */
export function pagedTable(name, heads, items, row) {
  const last = Math.ceil(items.length / PAGE), page = Math.max(1, Math.min(last, parseInt(param('page')) || 1))
  const from = (page - 1) * PAGE, shown = items.slice(from, from + PAGE)
  const turn = (label, to) => h('button', { class: 'act', disabled: to < 1 || to > last, onclick: () => setParams({ page: to > 1 && to }) }, label)
  return [table(name, heads, shown.map(row)), last > 1 && h('p', { class: 'group-pages' },
    turn('Previous', page - 1), turn('Next', page + 1), h('small', null, `${num(from + 1)} to ${num(from + shown.length)} of ${num(items.length)}`))]
}
