// Who has changed what, and what was refused.
import { h } from '../dom.js'
import { memo } from '../memo.js'
import { get } from '../net.js'
import { known, param, table } from '../parts.js'
import { may, read, state } from '../store.js'
import { count, names } from '../words.js'
import { choice, headline, outdated, pager, query, search } from './controls.js'

export function audit() {
  if (!may('list-audit')) return [headline('', 'The audit trail requires the admin role', h('a', { href: '/ui/events' }, 'View events instead'))]
  const reading = read('/v1/audit?' + query('actor', 'name', 'via', 'refused', 'until'), { every: 10_000, load }), missing = reading.value?.missing
  return [
    headline('', 'Audit trail', ['Every node stores a copy; ', h('code', null, 'paceline audit verify'), ' compares them.']),
    h('div', { key: 'filters', class: 'acts filters' }, search('actor', 'Actor (exact match)'), search('name', 'Resource (exact match)'),
      choice('via', 'Via node', 'All nodes', state.nodes.map(n => n.name)), choice('refused', 'Outcome', 'All outcomes', ['true'], () => 'Rejected only')),
    outdated(reading),
    missing && h('p', { key: 'missing', class: 'short' }, `${names(missing)} did not respond, so sign-ins and rejected requests recorded there are missing.`),
    known(reading, records), pager('until', reading.value?.next),
  ]
}

/** Reads a page. The trail is paged by time, so the records of a full page's last millisecond all go to the next page. */
async function load(path) {
  for (const limit of [100, 1000]) {
    const page = await get(`${path}&limit=${limit}`)
    if (page.items.length < limit) return page
    const edge = Date.parse(page.items.at(-1).time), items = page.items.filter(r => Date.parse(r.time) > edge)
    if (items.length) return { ...page, items, next: edge + 1 }
    if (limit === 1000) return { ...page, next: edge }
  }
}

const stamp = new Intl.DateTimeFormat('en-GB', { dateStyle: 'medium', timeStyle: 'medium' })

const records = memo(({ items }) => items.length ? table('Audit trail', ['Time', 'Actor', 'Action', 'Resource', 'Source'], items.map(row))
  : h('p', { class: 'none' }, 'No matching records. ', h('a', { href: '/ui/events/audit' }, 'Show all')))

function row(r) {
  const rows = (r.rows ?? []).map(x => `${x.table}/${x.key}${!x.before === !x.after ? '' : x.after ? ' (created)' : ' (deleted)'}`)
  return h('tr', { key: [r.index, r.number, r.time, r.via, r.request].join() },
    h('td', { class: 'none' }, stamp.format(new Date(r.time))), h('td', { class: 'wraps' }, r.actor ?? '–'),
    h('td', null, r.more ? count(r.more, 'more request') : h('code', null, r.route ?? r.command),
      (r.refused || r.more) && h('span', { class: 'short' }, ' rejected', r.refused && ': ' + r.refused.replaceAll('_', ' '))),
    h('td', { class: 'wraps wider' }, rows.length > 1
      ? h('details', null, h('summary', null, r.name ?? count(rows.length, 'change')), rows.map(text => h('small', null, text)))
      : rows[0] || r.name || '–'),
    h('td', { class: 'wraps none' }, [r.address, r.via && 'via ' + r.via].filter(Boolean).join(' ')))
}
