// The last health checks of an instance: a bar for each, and a line for each run of equal results.
import { h } from '../dom.js'
import { memo } from '../memo.js'
import { known } from '../parts.js'
import { read } from '../store.js'
import { clock, count, ms } from '../words.js'
import { outdated } from './controls.js'

export function checks({ id, healthyAt }) {
  const reading = read(`/v1/instances/${id}/checks`, { every: 2000 })
  return [outdated(reading), known(reading, value => history(value, Date.parse(healthyAt)))]
}

const history = memo(({ type, items }, healthyAt) => {
  if (!items.length) {
    return h('p', { class: 'none' }, type === 'none'
      ? 'No health check is configured, so the instance is considered healthy while it is running. To add one, set healthCheck in its template.' : 'No checks have run since the node started.')
  }
  const early = c => c.problem && Date.parse(c.at) < healthyAt // checks fail until a program listens, which is no cause for alarm
  const failed = items.filter(c => c.problem && !early(c)).length, slowest = Math.max(...items.map(c => c.tookMs ?? 0))
  const text = `${count(items.length, type === 'ttl' ? 'heartbeat' : type + ' check')} since ${clock(items.at(-1).at)}; ${failed || 'none'} failed` +
    (items.some(early) ? ' after startup.' : '.') + (slowest ? ` The slowest took ${ms(slowest)}.` : '')
  const bar = (c, k) => { // failures hang below the line, so that colour is not the only sign
    const height = c.problem ? 12 : 4 + 28 * (c.tookMs / slowest || 0), kind = early(c) ? 'early' : c.problem && 'failed'
    return h('rect', { key: c.at, class: kind, x: `${items.length - 1 - k}%`, width: '.7%', y: c.problem ? 34 : 32 - height, height },
      h('title', null, `${clock(c.at)} · ${c.problem ?? 'passed'} · ${ms(c.tookMs)}`))
  }
  return [h('p', null, text), h('svg', { class: 'checks', role: 'img', 'aria-label': text }, h('line', { x2: '100%', y1: 33, y2: 33 }), items.map(bar)),
    failed > 0 && h('ol', { class: 'story' }, runs(items).slice(0, 5).map(r => h('li', null, h('time', { datetime: r.at }, clock(r.at)),
      h('span', null, r.problem ? `${r.length} failed: ${r.problem}${r.output ? ': ' + r.output : ''}` : `${r.length} passed`))))]
})

function runs(items) {
  const list = []
  for (const c of items) list.push({ ...c, length: list.length && list.at(-1).problem === c.problem && list.at(-1).output === c.output ? list.pop().length + 1 : 1 })
  return list
}
