// How far back a group's charts reach, and their data. Traffic is kept for an hour; longer ranges come from the recorded history.
import { h } from '../dom.js'
import { call, problem } from '../net.js'
import { param, setParams } from '../parts.js'
import { read } from '../store.js'
import { now } from '../words.js'
import { pathOf } from './shared.js'

/**
 * @typedef {{ key: string, label: string, span: number, step: string, every: number, isLong: boolean }} Range
 * @typedef {Record<string, (number | null)[]>} Series columns by their names; "time" has no gaps
 */

const MINUTE = 60_000
const HOUR = 60 * MINUTE
const POINTS = 720 // of a line: about one for each pixel

/** @type {Range[]} */
const RANGES = [
  { key: '15m', label: '15 minutes', span: 15 * MINUTE, step: '10s', every: 5000, isLong: false },
  { key: 'hour', label: 'Hour', span: HOUR, step: '10s', every: 10_000, isLong: false },
  { key: 'day', label: 'Day', span: 24 * HOUR, step: '1m', every: MINUTE, isLong: true },
  { key: 'week', label: 'Week', span: 7 * 24 * HOUR, step: '1m', every: 5 * MINUTE, isLong: true },
]

/**
 * The range that the address names; otherwise the shortest that holds a chosen moment.
 * @param {number | null} at
 */
export function chosenRange(at) {
  const age = at ? now() - at : 0
  return RANGES.find(r => r.key === param('range')) ?? RANGES.find(r => age < r.span) ?? RANGES[RANGES.length - 1]
}

/** @param {Range} chosen */
export const rangeButtons = chosen => h('div', { class: 'acts ranges', role: 'group', 'aria-label': 'Range of the charts' },
  RANGES.map(r => h('button', { key: r.key, class: 'act', 'aria-pressed': String(r === chosen), onclick: () => setParams({ range: r.key }) }, r.label)))

/**
 * A reading of a listing below a group, for a range that ends now.
 * @param {{ name: string }} g
 * @param {string} rest a path with a query
 * @param {Range} range
 * @param {string} media
 * @param {(res: Response) => Promise<unknown>} decode
 */
function readRange(g, rest, range, media, decode) {
  const path = pathOf(g, rest)
  const load = async () => {
    const res = await call(`${path}&since=${now() - range.span - MINUTE}`, { headers: { Accept: media } })
    if (!res.ok) throw await problem(res)
    return decode(res)
  }
  return read(`${path}#${range.key}`, { every: range.every, load })
}

/**
 * A reading of the recorded sizes and metrics, as a Series. Its status is 404 if nothing was recorded.
 * @param {{ name: string }} g
 * @param {Range} range
 */
export const historyOf = (g, range) => readRange(g, 'history?step=' + range.step, range, 'text/csv', async res => parseSeries(await res.text()))

/**
 * A reading of the newest 1,000 decisions that changed the size.
 * @param {{ name: string }} g
 * @param {Range} range
 */
export const changesOf = (g, range) => readRange(g, 'decisions?changed=true&limit=1000', range, 'application/json', res => res.json())

/**
 * Reads the CSV of a history. Rows are merged, so that a week is cheap to draw; peaks of load and dips of healthy instances remain.
 * @param {string} csv
 * @returns {Series}
 */
function parseSeries(csv) {
  const [names, ...rows] = csv.trim().split('\n').map(line => line.split(','))
  const size = Math.max(1, Math.ceil(rows.length / POINTS))
  const runs = Array.from({ length: Math.ceil(rows.length / size) }, (_, k) => rows.slice(k * size, (k + 1) * size))

  const merge = (/** @type {string[][]} */ run, /** @type {number} */ column) => {
    if (column === 0) return Date.parse(run[0][0])
    const values = run.map(row => row[column]).filter(text => text !== '').map(Number)
    const worst = names[column] === 'size(serving)' ? Math.min : Math.max
    return values.length > 0 ? worst(...values) : null
  }
  return Object.fromEntries(names.map((name, column) => [name, runs.map(run => merge(run, column))]))
}
