// A group's rollouts: who began each and why, what it changed, and how it ended.
import { h } from '../dom.js'
import { instancesOf } from '../judge.js'
import { known, param, setParams, table } from '../parts.js'
import { may, read, state } from '../store.js'
import { hasFailedWatch } from '../watch.js'
import { count, num } from '../words.js'
import { failureOf } from './failure.js'
import { changesLink, finding, goBack, goesBack, hasEnded, headline, isRestart, measured, needsPerson, origin, showsFailure, watchFigures } from './rollout.js'
import { advice, answer, entries, entry, hrefOf, itemsOf, living, pagedTable, pathOf, versionName, when } from './shared.js'

export const rollouts = g => known(read(pathOf(g, 'rollouts')), ({ items }) => [
  answer(items.length === 0 ? 'No rollouts yet' : hasEnded(items[0]) ? `The group is on ${versionName(g, g)}` : `Rollout ${items[0].id} is in progress`),
  advice('Deploying a new version starts a rollout:', `paceline deploy ${g.name} PATH`),
  entries(items.map(r => entry(r.id,
    [h('b', null, r.from && !isRestart(r) && versionName(r.from, g) + ' → ', versionName(r.to, g)), h('small', null, `Rollout ${r.id}`)],
    [h('p', null, h('span', { class: (goesBack(r) || needsPerson(r) || hasFailedWatch(r)) && 'short' }, headline(r, g), '. '), finding(r)),
      r.state !== 'succeeded' && !(r === items[0] && showsFailure(g)) && failureOf(g, r.to, r.startedAt),
      r.canary && h('small', null, `Canary: ${measured(r.canary)}. Baseline: ${measured(r.baseline)}.`),
      r.watch?.old && watchFigures(r, g),
      r.changes && h('small', null, h('code', null, r.changes.join(', '))),
      h('p', null, h('small', null, origin(r), changesLink(g, r)))],
    wayBack(g, items, r.to.version) === r && goBack(g, items[0], r.to)))),
])

/** The state of a rollout, or "rolled_back" if its watch has undone it. */
const lastState = r => r?.watch?.state === 'rolled_back' ? 'rolled_back' : r?.state

/** The newest rollout that shows that another version of the group's template has worked. */
const wayBack = (g, rollouts, version) => version !== g.version &&
  rollouts.find(r => lastState(r) === 'succeeded' && r.to.template === g.template && r.to.version === version)

// The versions of a group's template, and what differs between two of them.

export function versions(g) {
  if (!may('list-template-versions', g.template)) return answer(`Your token does not have permission to read template ${g.template}`)
  const rollouts = itemsOf(g, 'rollouts') ?? []
  const running = Map.groupBy(living(instancesOf(state, g.name)).filter(i => i.template === g.template), i => i.version)
  const fate = t => lastState(rollouts.find(r => r.to.template === g.template && r.to.version === t.version))?.replace('_', ' ')
  return known(read(`/v1/templates/${g.template}/versions?limit=1000`), ({ items }) => [
    answer(`The group ${rollouts[0] && !hasEnded(rollouts[0]) ? 'is rolling out' : 'is on'} v${g.version} of template ${g.template}`
      + (items[0].version > g.version ? `; the latest is v${items[0].version}` : '')),
    items.length > 1 ? comparison(g, items.map(t => t.version)) : advice('This is the only version. To deploy a new one:', `paceline deploy ${g.name} PATH`),
    h('h2', null, 'Version history'),
    pagedTable('Versions', ['Version', 'Created', 'Program', 'Last rollout', '#Instances', '#Action'], items, t => h('tr', { key: t.version },
      h('th', { scope: 'row' }, h('a', { href: hrefOf(g, 'versions?to=' + t.version), 'data-row': '' }, 'v' + t.version)), h('td', null, when(t.createdAt)),
      h('td', null, h('code', null, t.image ?? t.command, ' ', t.artifact?.slice(0, 19))), h('td', null, fate(t) ?? '–'),
      h('td', { class: 'n' }, num(running.get(t.version)?.length ?? 0)),
      h('td', { class: 'n' }, wayBack(g, rollouts, t.version) && goBack(g, rollouts[0], { template: g.template, version: t.version })))),
  ])
}

function comparison(g, kept) {
  const to = parseInt(param('to')) || kept[0], from = parseInt(param('from')) || (kept.find(v => v < to) ?? kept[0])
  const choose = (name, label, chosen) => h('label', null, label, ' ',
    h('select', { name, value: String(chosen), 'aria-label': `Version to compare ${name}`, onchange: e => setParams({ from, to, [name]: e.target.value }) },
      [...new Set([...kept, chosen])].map(v => h('option', { key: v, value: String(v), selected: v === chosen }, 'v' + v))))
  const value = (tag, v) => h('td', null, v == null ? h('small', null, 'not set') : h(tag, null, typeof v === 'string' ? v : JSON.stringify(v)))
  return h('section', { class: 'version-diff', 'aria-label': 'Differences' },
    h('div', { class: 'acts' }, choose('from', 'From', from), choose('to', 'to', to)),
    known(read(`/v1/templates/${g.template}/diff?from=${from}&to=${to}`), ({ items }) => items.length === 0 ? h('p', { class: 'none' }, 'No differences.')
      : table('Changed fields', [count(items.length, 'changed field'), 'v' + from, 'v' + to], items.map(d => h('tr', { key: d.field },
        h('th', { scope: 'row' }, h('code', null, d.field)),
        (d.from ?? d.to) == null ? h('td', { colspan: 2 }, h('small', null, 'redacted (may contain a secret)')) : [value('del', d.from), value('ins', d.to)])))))
}
