// An instance's output. It is read by offset, so any node can go on where another has stopped.
import { h } from '../dom.js'
import { draw } from '../navigation.js'
import { known } from '../parts.js'
import { read } from '../store.js'
import { outdated } from './controls.js'
import { CHUNK, KEPT, LINE, chunk, logView, openLog, plain } from './logview.js'

/** The output of an instance. If its node is silent, the lines that were read stay, and nobody is asked. */
export function output(i, silent) {
  const path = `/v1/instances/${i.id}/logs`
  const log = openLog(path, () => ({ rest: '', offset: null, decoder: new TextDecoder() }))
  const reading = silent ? { value: log.lines[0], problem: `${i.node} is unreachable.` } : read(path, { every: 500, load: () => readOn(log) })
  if (reading.value === undefined) return known(reading)
  return [
    logView(log, {
      controls: h('button', { class: 'act', onclick: () => download(log, `${i.group}-${i.id}.log`) }, log.saving ? 'Downloading…' : 'Download'),
      notes: log.problem && h('p', { key: 'problem', class: 'short', role: 'alert' }, log.problem),
      noMatch: 'No matching lines. Download the log to search all of it.',
    }),
    outdated(reading),
  ]
}

/** Adds the new lines. A reader that has fallen a whole chunk behind begins again with the last lines. */
async function readOn(l) {
  const anew = l.offset === null, { bytes, next } = await chunk(l.name, anew ? `tail=${KEPT}` : `offset=${l.offset}`)
  if (anew) Object.assign(l, { lines: [], rest: '' })
  l.offset = anew || bytes.byteLength < CHUNK ? next : null
  if (!bytes.byteLength) return l.total
  const kept = l.rest ? l.lines.slice(0, -1) : l.lines // an unfinished line is shown, and replaced when it grows
  const texts = (l.rest + l.decoder.decode(bytes, { stream: true })).split('\n'), first = l.total
  l.total += texts.length - 1
  l.rest = texts.at(-1).slice(0, LINE + 1)
  if (!l.rest) texts.pop()
  l.lines = [...kept, ...texts.map(plain).map((text, k) => ({ text, view: h('div', { key: first + k }, text) }))].slice(-KEPT)
  return l.total
}

/** Saves all that the node has of the log, up to where it ends now. */
async function download(l, name) {
  if (l.saving) return
  Object.assign(l, { saving: true, problem: null })
  draw()
  try {
    const parts = [], end = (await chunk(l.name, 'tail=1')).next
    for (let at = 0; at < end && parts.at(-1)?.byteLength !== 0;) {
      const { bytes, next } = await chunk(l.name, `offset=${at}`)
      parts.push(bytes)
      at = next
    }
    const href = URL.createObjectURL(new Blob(parts, { type: 'text/plain' }))
    Object.assign(document.createElement('a'), { href, download: name }).click()
    setTimeout(() => URL.revokeObjectURL(href), 60_000)
  } catch (err) {
    l.problem = `Download failed: ${err.message}`
  }
  l.saving = false
  draw()
}
