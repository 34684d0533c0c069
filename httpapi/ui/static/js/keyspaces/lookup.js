// Where is a key? Every viewer may ask that. What its copies hold needs the right to the keyspace's data.
import { h } from '../dom.js'
import { known, param, setParams, table } from '../parts.js'
import { may, read } from '../store.js'
import { instanceLink, outdated, some } from '../traffic/common.js'
import { bytes, span } from './words.js'

const PREVIEW = 256 // bytes of a value that the API tells
let draft = {} // what is being typed, and over which key
let revealed = '' // the reading whose values are shown; never in the address, because values may be secrets

export function lookup(k, draw) {
  const key = param('key'), over = `${k.name}/${key}`
  if (draft.over !== over) draft = { over, text: key }
  const onsubmit = e => {
    e.preventDefault()
    setParams({ key: draft.text }, { replace: false })
  }
  return h('section', { id: 'lookup' }, h('h2', null, 'Look up a key'),
    h('form', { class: 'acts', onsubmit },
      h('input', {
        type: 'search', 'aria-label': 'Key', placeholder: 'Key', autocapitalize: 'off', value: draft.text, oninput: e => { draft.text = e.target.value },
      }),
      h('button', { class: 'act' }, 'Look up')),
    h('div', { 'aria-live': 'polite' }, key ? result(k, key, draw) : h('p', { class: 'none' }, `See its shard and its ${k.owners ? 'owner' : 'copies'}.`)))
}

function result(k, key, draw) {
  const path = `/v1/keyspaces/${k.name}/${!k.owners && may('get-key-copies', k.name) ? 'copies' : 'lookup'}?key=${encodeURIComponent(key)}`
  const reading = read(path), isShown = revealed === path
  return known(reading, s => {
    const where = ['It belongs to ', h('a', { href: `/ui/keyspaces/${k.name}?${new URLSearchParams({ key, shard: s.shard })}` }, `shard ${s.shard}`),
      ` (${span(k, s.shard)}). `]
    if (k.owners) return h('p', null, where, s.owner ? ['Its owner is ', instanceLink(s.owner), ` on ${s.node}, at ${s.address}.`] : 'It has no owner now.')
    const nodes = [...new Set([...s.inSync ?? [], ...s.target ?? []])].sort()
    const values = Map.groupBy(nodes.filter(node => s.copies?.[node]?.revision), node => s.copies[node].revision)
    return [
      outdated(reading),
      h('p', null, where, s.copies ? compare(s) : 'Your token may not read the data of this keyspace.'),
      table('Copies', ['Node', 'Role', ...s.copies ? ['#Revision', '#Size'] : []], nodes.map(node => row(k, s, node))),
      values.size > 0 && h('button', { class: 'act', onclick: () => { revealed = isShown ? '' : path; draw() } },
        isShown ? 'Hide the value' : 'Show the value'),
      isShown && [...values.values()].map(same => [h('pre', null, s.copies[same[0]].preview),
        h('small', null, `on ${some(same)}`, s.copies[same[0]].bytes > PREVIEW && `; the first ${PREVIEW} bytes`)]),
    ]
  })
}

/** Says whether the copies that should be complete have the same value. */
export function compare({ inSync = [], copies }) {
  const heard = inSync.filter(node => copies[node]), revisions = new Set(heard.map(node => copies[node].revision))
  const isAll = heard.length === inSync.length
  if (heard.length === 0) return 'No copy answers.'
  if (revisions.size > 1) return 'The copies differ: a write has not reached all of them yet.'
  if (revisions.has(undefined)) return isAll ? 'It has no value.' : 'The copies that answer have no value.'
  return isAll ? 'All copies agree.' : 'The copies that answer agree.'
}

function row(k, s, node) {
  const copy = s.copies?.[node]
  const role = node === s.node && k.replication !== 'multi' ? 'leader' : s.inSync?.includes(node) ? 'copy' : 'not in sync'
  return h('tr', { key: node }, h('th', { scope: 'row', class: 'prose' }, node), h('td', null, role), s.copies && [
    h('td', { class: copy ? 'n' : 'n short' }, copy ? copy.revision ?? 'no value' : 'no answer'), h('td', { class: 'n' }, bytes(copy?.revision && copy.bytes))])
}
