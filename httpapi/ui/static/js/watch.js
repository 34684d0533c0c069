// The history of the group that is looked at.
import { call, get } from './net.js'
import { read, state } from './store.js'
import { now } from './words.js'

Object.assign(state, { decisions: {}, policies: {}, past: {}, why: {}, series: {} })

export const watch = name => name && read('watch ' + name, { load: () => readWatched(name) })

async function readWatched(name) {
  const read = what => get(`/v1/groups/${name}/${what}`)
  await Promise.allSettled([ // a node may be unable to tell the history
    read('policies').then(list => { state.policies[name] = list.items }),
    read('activities').then(list => { state.past[name] = list.items }),
    read('why').then(why => { state.why[name] = why }),
    read('decisions?limit=200').then(list => { state.decisions[name] = list.items.reverse() }),
    readSeries(name),
  ])
}

/** Reads the last minutes of a group's metrics, as columns by their names. */
async function readSeries(name) {
  const res = await call(`/v1/groups/${name}/history?step=10s&since=${now() - 16 * 60_000}`, { headers: { Accept: 'text/csv' } })
  if (!res.ok) return
  const [names, ...rows] = (await res.text()).trim().split('\n').map(line => line.split(','))
  const value = (text, k) => k === 0 ? Date.parse(text) : text === '' ? null : Number(text)
  state.series[name] = Object.fromEntries(names.map((column, k) => [column, rows.map(row => value(row[k], k))]))
}
