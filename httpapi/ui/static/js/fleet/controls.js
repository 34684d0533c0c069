// Controls whose value is in the address.
import { asKnown } from '../bar.js'
import { h } from '../dom.js'
import { param, setParams } from '../parts.js'

const FIRST_PAGE = { cursor: '', until: '' }
const typed = new Map() // by parameter: text that is not in the address yet

/** A search box. The address follows when the typing pauses. */
export function search(name, label) {
  const oninput = ({ target }) => {
    const { value } = target
    typed.set(name, value)
    setTimeout(() => {
      if (typed.get(name) !== value) return
      typed.delete(name)
      if (target.isConnected) setParams({ ...FIRST_PAGE, [name]: value })
    }, 200)
  }
  return h('input', { key: name, name, type: 'search', placeholder: label, 'aria-label': label, value: typed.get(name) ?? param(name), oninput })
}

/** A choice of one value or all. A value in the address is offered even if it is gone from the cluster. */
export function choice(name, label, all, values, text = v => v) {
  const value = param(name) || '*', onchange = e => setParams({ ...FIRST_PAGE, [name]: e.target.value.replace('*', '') }, {})
  return h('select', { key: name, name, 'aria-label': label, value, onchange },
    [...new Set(['*', ...values, value])].map(v => h('option', { key: v, value: v, selected: v === value }, v === '*' ? all : text(v))))
}

/** The given parameters of the address, as a query. */
export const query = (...names) => String(new URLSearchParams(names.filter(param).map(n => [n, param(n)])))

/** Buttons to the newest page and to the next older one, whose place goes into a parameter. */
export function pager(name, next) {
  const turn = (label, to) => h('button', { key: label, class: 'act', onclick: () => { scrollTo(0, 0); setParams({ [name]: to }, {}) } }, label)
  return h('div', { key: 'pager', class: 'acts filters' }, !!param(name) && turn('Newest', ''), !!next && turn('Older', next))
}

/** The first lines of a page: its answer, and what can be done. */
export function headline(level, title, detail, ...acts) {
  [level, title] = asKnown(level, title)
  return h('header', { key: 'head', class: 'head fleet-head' },
    h('div', { class: level ? 'verdict ' + level : null }, h('h1', null, title), h('p', null, detail)), h('div', { class: 'acts' }, acts))
}

/** Says that a reading could not be renewed. */
export const outdated = r => r.value !== undefined && !!r.problem && h('p', { key: 'outdated', class: 'short' }, `Data may be stale: ${r.problem}`)
