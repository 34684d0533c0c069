// An instance's output. It is read by offset, so any node can go on where another has stopped.
import { h } from '../dom.js'
import { draw } from '../navigation.js'
import { call } from '../net.js'
import { known, param } from '../parts.js'
import { onForget, read } from '../store.js'
import { count, num } from '../words.js'
import { outdated, search } from './controls.js'

const KEPT = 2000, LINE = 4000 // lines, and characters of each
const CHUNK = 1 << 20          // the most bytes that a node sends at once

// The one log that is looked at. While the reader is away from its end, held has the lines that stay in sight.
let log = {}
onForget(() => { log = {} })

/** The output of an instance. If its node is silent, the lines that were read stay, and nobody is asked. */
export function output(i, silent) {
  const path = `/v1/instances/${i.id}/logs`
  if (log.path !== path) log = { path, lines: [], total: 0, rest: '', offset: null, decoder: new TextDecoder(), held: null }
  const reading = silent ? { value: log.lines[0], problem: `${i.node} is unreachable.` }
    : read(path, { every: 500, load: () => log.path === path ? readOn(log) : Promise.resolve(0) })
  if (reading.value === undefined) return known(reading)
  const words = param('q').toLowerCase()
  if (log.words !== words) Object.assign(log, { words, held: null })
  const lines = log.held?.lines ?? log.lines, shown = words ? lines.filter(l => l.kids[0].toLowerCase().includes(words)) : lines
  const news = log.held && log.total - log.held.total
  const empty = lines.length ? 'No matching lines. Download the log to search all of it.' : 'No logs yet.'
  return [
    h('div', { class: 'acts filters' }, search('q', 'Filter logs'),
      h('small', null, words ? `${num(shown.length)} of ` : '', lines.length >= KEPT ? 'the last ' : '', count(lines.length, 'line')),
      h('button', { class: 'act', onclick: () => download(log, `${i.group}-${i.id}.log`) }, log.saving ? 'Downloading…' : 'Download')),
    log.problem && h('p', { key: 'problem', class: 'short', role: 'alert' }, log.problem),
    h('div', { key: 'log', class: 'log-frame' },
      h('pre', { class: 'log', tabindex: 0, role: 'group', 'aria-label': 'Logs', onscroll }, shown.length ? shown : empty),
      log.held && h('button', { class: 'act', onclick: resume }, news ? `Follow: ${count(news, 'new line')}` : 'Follow')),
    outdated(reading),
  ]
}

function onscroll({ target: pre }) {
  const away = pre.scrollHeight - pre.scrollTop - pre.clientHeight > 4
  if (away === !!log.held) return
  log.held = away ? { lines: log.lines, total: log.total } : null
  draw()
}

function resume({ target }) {
  const pre = target.previousSibling
  pre.focus()
  pre.scrollTop = pre.scrollHeight
}

/** Scrolls along, unless the reader has scrolled up to read. */
export function keepAtEnd(page) {
  const pre = page.querySelector('.log')
  if (!pre || log.held || (pre.lines === log.lines && pre.words === log.words)) return
  Object.assign(pre, { lines: log.lines, words: log.words, scrollTop: pre.scrollHeight })
}

async function chunk(path, query) {
  const res = await call(`${path}?${query}`, { headers: { Accept: 'text/plain' } })
  if (!res.ok) throw new Error((await res.json()).detail)
  const next = res.headers.get('Paceline-Log-Offset') // an older node hides it from the page of another
  return { bytes: await res.arrayBuffer(), next: next && Number(next) }
}

/** Adds the new lines. A reader that has fallen a whole chunk behind begins again with the last lines. */
async function readOn(l) {
  const anew = l.offset === null, { bytes, next } = await chunk(l.path, anew ? `tail=${KEPT}` : `offset=${l.offset}`)
  if (anew) Object.assign(l, { lines: [], rest: '' })
  l.offset = anew || bytes.byteLength < CHUNK ? next : null
  if (!bytes.byteLength) return l.total
  const kept = l.rest ? l.lines.slice(0, -1) : l.lines // an unfinished line is shown, and replaced when it grows
  const texts = (l.rest + l.decoder.decode(bytes, { stream: true })).split('\n'), first = l.total
  l.total += texts.length - 1
  l.rest = texts.at(-1).slice(0, LINE + 1)
  if (!l.rest) texts.pop()
  l.lines = [...kept, ...texts.map((text, k) => h('div', { key: first + k }, plain(text)))].slice(-KEPT)
  return l.total
}

const plain = text => text.slice(0, LINE).replace(/\x1b\[[\d;]*[a-z]/gi, '') + (text.length > LINE ? '…\n' : '\n')

/** Saves all that the node has of the log, up to where it ends now. */
async function download(l, name) {
  if (l.saving) return
  Object.assign(l, { saving: true, problem: null })
  draw()
  try {
    const parts = [], end = (await chunk(l.path, 'tail=1')).next
    for (let at = 0; at < end && parts.at(-1)?.byteLength !== 0;) {
      const { bytes, next } = await chunk(l.path, `offset=${at}`)
      parts.push(bytes)
      at = next ?? fail()
    }
    if (end === null) fail()
    const href = URL.createObjectURL(new Blob(parts, { type: 'text/plain' }))
    Object.assign(document.createElement('a'), { href, download: name }).click()
    setTimeout(() => URL.revokeObjectURL(href), 60_000)
  } catch (err) {
    l.problem = `Download failed: ${err.message}`
  }
  l.saving = false
  draw()
}

function fail() { throw new Error('the responding node runs an older version; open the UI on that node') }
