// The API as its OpenAPI document describes it: all operations, or one.
import { h } from '../dom.js'
import { known, param, setParams } from '../parts.js'
import { read } from '../store.js'
import { count } from '../words.js'
import { request } from '../api/request.js'
import { content, resolve } from '../api/schema.js'

export function api(id, draw) {
  const body = known(read('/openapi.json', { every: 600_000 }), doc => {
    const all = Object.entries(doc.paths).flatMap(([path, methods]) => Object.entries(methods).map(([method, op]) =>
      ({ parameters: [], ...op, path, method: method.toUpperCase(), role: op['x-paceline-role'] })))
    return id ? operation(doc, all.find(op => op.operationId === id), draw) : index(doc, all)
  })
  return { title: id ? `${id} · API` : 'API', body }
}

function index(doc, all) {
  const words = param('q').toLowerCase().split(/\s+/).filter(Boolean)
  const text = op => [op.method, op.path, op.summary, op.operationId, op.role, op.tags, op.parameters.map(p => p.name)].join(' ').toLowerCase()
  const found = all.filter(op => words.every(word => text(op).includes(word))), byTag = Map.groupBy(found, op => op.tags[0])
  const about = new Map(doc.tags.map(t => [t.name, t.description]))
  return [
    h('div', { class: 'head' },
      h('h1', { 'aria-live': 'polite' }, words.length ? `Found ${found.length} of ${all.length} operations` : count(all.length, 'API operation')),
      h('input', {
        type: 'search', 'aria-label': 'Search operations', placeholder: 'Path, keyword or role',
        value: param('q'), oninput: e => setParams({ q: e.target.value }),
      })),
    h('p', { class: 'none' }, found.length ? doc.info.description : 'Try fewer words, or part of a path, such as "groups".'),
    [...new Set([...about.keys(), ...byTag.keys()])].filter(tag => byTag.has(tag)).map(tag => h('section', { key: tag },
      h('h2', null, tag, ' ', h('small', null, about.get(tag))), h('ul', { class: 'operations' }, byTag.get(tag).map(row)))),
  ]
}

const row = op => h('li', { key: op.operationId }, h('a', { href: '/ui/api/' + op.operationId },
  h('b', null, op.method), h('code', null, op.path), h('span', null, op.summary), h('small', null, op.role)))

function operation(doc, op, draw) {
  const back = h('p', null, h('a', { href: '/ui/api' }, 'All operations'))
  if (!op) return [h('h1', null, 'Operation not found'), back]
  const answers = Object.entries(op.responses).map(([status, r]) => ({ status, ...resolve(doc, r) }))
  return [back, h('h1', null, op.summary),
    h('p', null, h('code', null, `${op.method} ${op.path}`), ' · ', op.role === 'public' ? 'no token required' : ['required role: ', h('b', null, op.role)]),
    h('div', { class: 'halves' }, request(op, draw), h('section', null,
      op.requestBody && [h('h2', null, 'Request body'), content(doc, op.requestBody.content, { id: op.operationId, sent: true, open: true, draw })],
      h('h2', null, 'Responses'),
      answers.map((a, k) => [h('h3', null, a.status, ' ', h('small', null, a.description)),
        content(doc, a.content, { id: op.operationId + a.status, open: k === 0 && !op.requestBody, draw })])))]
}
