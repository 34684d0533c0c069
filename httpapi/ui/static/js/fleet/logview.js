// The box that shows log lines, of one instance or of a group: it filters them, and scrolls along until the reader scrolls up.
import { h } from '../dom.js'
import { draw } from '../navigation.js'
import { call, problem } from '../net.js'
import { param } from '../parts.js'
import { onForget } from '../store.js'
import { count, num } from '../words.js'
import { search } from './controls.js'

/**
 * @typedef {{ text: string, view: object }} Line text is what the filter searches
 * @typedef {object} Log
 * @property {string} name
 * @property {Line[]} lines replaced whenever it changes
 * @property {number} total how many lines were read
 * @property {string} [words] the filter that was last applied
 * @property {{ lines: Line[], total: number } | null} held what stays in sight while the reader is away from the end
 */

/** How many lines are kept. */
export const KEPT = 2000

/** How many characters of a line are kept. */
export const LINE = 4000

/** The most bytes that a node sends at once. */
export const CHUNK = 1 << 20

/** @type {Log | null} the one log that is looked at */
let current = null
onForget(() => { current = null })

/**
 * Returns the log that is looked at. Another name drops it, and begins an empty one.
 * @template T
 * @param {string} name
 * @param {() => T} extend returns the caller's own fields of a new log
 * @returns {Log & T}
 */
export function openLog(name, extend) {
  if (current?.name !== name) current = { name, lines: [], total: 0, held: null, ...extend() }
  return /** @type {Log & T} */ (current)
}

/**
 * Reads a part of an instance's output; next is the offset after it.
 * @param {string} path
 * @param {string} query
 */
export async function chunk(path, query) {
  const res = await call(`${path}?${query}`, { headers: { Accept: 'text/plain' } })
  if (!res.ok) throw await problem(res)

  return { bytes: await res.arrayBuffer(), next: Number(res.headers.get('Paceline-Log-Offset')) }
}

/**
 * Cuts a line to its limit, and removes its color codes.
 * @param {string} text
 */
export function plain(text) {
  const visible = text.slice(0, LINE).replace(/\x1b\[[\d;]*[a-z]/gi, '') // eslint-disable-line no-control-regex
  return visible + (text.length > LINE ? '…\n' : '\n')
}

/**
 * Draws the filter and the lines.
 * @param {Log} log
 * @param {{ controls: unknown, notes: unknown, noMatch: string }} around what stands beside the filter and below it, and what to say if it matches nothing
 */
export function logView(log, { controls, notes, noMatch }) {
  const words = param('q').toLowerCase()
  if (log.words !== words) Object.assign(log, { words, held: null })

  const lines = log.held?.lines ?? log.lines
  const shown = words ? lines.filter(line => line.text.toLowerCase().includes(words)) : lines
  const news = log.held && log.total - log.held.total
  const empty = lines.length > 0 ? noMatch : 'No logs yet.'

  return [
    h('div', { key: 'filters', class: 'acts filters' }, search('q', 'Filter logs'),
      h('small', null, words ? `${num(shown.length)} of ` : '', lines.length >= KEPT ? 'the last ' : '', count(lines.length, 'line')), controls),
    notes,
    h('div', { key: 'log', class: 'log-frame' },
      h('pre', { class: 'log', tabindex: 0, role: 'group', 'aria-label': 'Logs', onscroll }, shown.length > 0 ? shown.map(line => line.view) : empty),
      log.held && h('button', { class: 'act', onclick: resume }, news ? `Follow: ${count(news, 'new line')}` : 'Follow')),
  ]
}

/** @param {{ target: HTMLElement }} event */
function onscroll({ target: pre }) {
  const isAway = pre.scrollHeight - pre.scrollTop - pre.clientHeight > 4
  if (!current || isAway === Boolean(current.held)) return

  current.held = isAway ? { lines: current.lines, total: current.total } : null
  draw()
}

/** @param {{ target: { previousSibling: HTMLElement } }} event */
function resume({ target }) {
  const pre = target.previousSibling
  pre.focus()
  pre.scrollTop = pre.scrollHeight
}

/**
 * Scrolls along, unless the reader has scrolled up to read.
 * @param {HTMLElement} page
 */
export function keepAtEnd(page) {
  /** @type {(HTMLElement & Partial<Log>) | null} */
  const pre = page.querySelector('.log-frame .log')
  if (!pre || !current || current.held) return
  if (pre.lines === current.lines && pre.words === current.words) return

  Object.assign(pre, { lines: current.lines, words: current.words, scrollTop: pre.scrollHeight })
}
