// Small parts that many pages share.
import { h } from './dom.js'
import { go } from './navigation.js'
import { ago, now, sentence } from './words.js'

/** Whether the page has a phone's layout. The style sheets have the same limit. */
export const isPhone = () => innerWidth <= 640

/** A table. A heading that begins with # is of a column of numbers. On a phone, a row wraps, and each cell has its heading. */
export function table(name, heads, rows) {
  const titles = heads.map(t => t.replace(/^#/, ''))
  const body = h('tbody', null, rows)
  if (isPhone()) body.kids = body.kids.map(row => labelled(row, titles))

  return h('div', { class: 'scroll', role: 'group', 'aria-label': name, tabindex: 0 }, h('table', { class: 'list' },
    h('thead', null, h('tr', null, heads.map((t, k) => h('th', { scope: 'col', class: t[0] === '#' ? 'n' : null }, titles[k])))), body))
}

/** Copies a row, and gives each cell of a single column the title of that column. */
function labelled(row, titles) {
  let column = 0
  return h('tr', row.props, row.kids.map(({ tag, props, kids }) => {
    const span = props.colspan ?? 1, title = titles[column]
    column += span
    return h(tag, { ...props, 'data-title': span === 1 && title }, kids)
  }))
}

/** Draws the value of a reading, or says why there is none. A value that could not be read again comes with its age. */
export function known({ value, problem, status, at, every }, view) {
  if (value === undefined && problem && !(status < 500)) return h('p', { class: 'short', role: 'status' }, 'This could not be loaded; retrying. ', sentence(problem))
  if (value === undefined) return h('p', { class: 'wait' }, problem || 'Loading…')
  if (!problem && !(now() - at > every + 10_000)) return view(value)
  return [view(value), h('p', { class: 'outdated' }, `Last updated ${ago(Math.min(at, now() - 2000))} ago. `, sentence(problem) || 'Loading…')]
}

/** A parameter of the address, or ''. */
export const param = name => new URLSearchParams(location.search).get(name) ?? ''

/** Changes parameters of the address; an empty value removes one. */
export function setParams(values, options = { replace: true }) {
  const url = new URL(location)
  for (const [name, value] of Object.entries(values)) value ? url.searchParams.set(name, value) : url.searchParams.delete(name)
  go(url.href, options)
}
