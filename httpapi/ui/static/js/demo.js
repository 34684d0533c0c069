// The story of `paceline demo --ui`, beside whichever page is open. It comes from the demo's
// process, so it bypasses net.js: its answers say nothing of how fresh the cluster's data is.
// index.html runs this file before main.js, which takes the link's fragment away.
import { h, render } from './dom.js'
import { ms, num } from './words.js'

const panel = Object.assign(document.createElement('aside'), { id: 'demo', ariaLabel: 'Demo' })
const unfolded = new Map() // steps that the viewer has opened or closed
let story = { steps: [] }
let over = false
let pressed = 0 // the id of the last button

const ask = (path, method) => fetch('/demo/' + path, { method, headers: { 'Paceline-Session': sessionStorage.getItem('session') } })

async function follow() {
  for (;;) {
    try {
      const res = sessionStorage.getItem('session') && await ask('story')
      if (res?.status === 404) return sessionStorage.removeItem('demo') // a node, which has no story
      if (res?.ok) story = await res.json()
      over = false
    } catch {
      over = true
    }
    if (story.steps.length) draw()
    await new Promise(done => setTimeout(done, over ? 5000 : 250))
  }
}

async function press({ id }) {
  pressed = id
  draw()
  await ask('buttons/' + id, 'POST').catch(() => { pressed = 0 })
}

function draw() {
  if (!panel.isConnected) {
    document.getElementById('page').before(panel)
    dispatchEvent(new Event('resize')) // the page has less room now
  }
  const list = panel.querySelector('ol'), atEnd = list && list.scrollHeight - list.scrollTop - list.clientHeight < 24
  render(panel, [h('h2', null, 'Live failover demo'), h('ol', null, story.steps.map(step)), controls()])
  if (atEnd) list.scrollTop = list.scrollHeight
}

// One button stays through the whole story, and so does the focus on it.
function controls() {
  const button = !over && story.button?.id > pressed && story.button
  const idle = over ? 'The demo has ended. Run paceline demo --ui to see it again.' : 'This is a live cluster, and every number is measured.'
  return h('footer', null,
    story.problem && h('p', { key: 'problem', class: 'failing', role: 'alert' }, 'The demo failed: ', story.problem),
    h('p', { key: 'says', role: 'status' }, button ? button.says : idle),
    !over && h('button', { key: 'button', class: 'apply', 'aria-disabled': String(!button), onclick: () => button && press(button) },
      button ? button.label : 'Running…'))
}

function step({ title, lines = [], failover }, k) {
  const current = k === story.steps.length - 1, open = unfolded.get(k) ?? current
  const onclick = e => { e.preventDefault(); unfolded.set(k, !open); draw() }
  return h('li', { key: k, 'aria-current': current && 'step' },
    h('details', { open }, h('summary', { onclick }, title), output(lines), current && story.facts && facts(story.facts)),
    failover && chart(failover))
}

/** Sentences wrap. From the first command on, the lines keep their columns as in a terminal. */
function output(lines) {
  const first = lines.findIndex(l => l.startsWith('$ ')), told = first < 0 ? lines : lines.slice(0, first)
  const isStale = (line, k) => line.startsWith('desired ') && k < lines.length - 1 // the page beside it shows the sizes
  return [told.map((line, k) => !isStale(line, k) && h('p', { key: k }, line)),
    first >= 0 && h('pre', { key: 'terminal', tabindex: 0 }, lines.slice(first).map(l => h(l.startsWith('$ ') ? 'b' : 'span', null, l + '\n')))]
}

const NAME_COLUMNS = 27 // of a line of the summary
const facts = list => h('dl', null, list.map(f => [h('dt', null, f.slice(0, NAME_COLUMNS)), h('dd', null, f.slice(NAME_COLUMNS))]))

/** A stroke for each write, where it began, as high as it took. */
function chart({ firstMs, failed, writes }) {
  const WIDTH = 360, TOP = 18, BASE = 100
  const reach = Math.max(300, firstMs), from = -Math.min(1000, reach), to = firstMs + reach
  const shown = writes.filter(([began]) => began >= from && began <= to), longest = Math.max(1, ...shown.map(([began, answered]) => answered - began))
  const x = at => (at - from) / (to - from) * WIDTH
  const strokes = shown.map(([began, answered]) => `M${x(began)} ${BASE}v${-Math.max(1.5, (answered - began) / longest * (BASE - TOP))}`)
  const verdict = firstMs ? `Writes resumed ${ms(firstMs)} after the kill.` : 'No write was acknowledged after the kill.'
  return h('figure', null, h('figcaption', null, h('b', null, verdict), ` ${num(failed)} of ${num(writes.length)} failed.`),
    h('svg', { viewBox: `0 0 ${WIDTH} ${BASE + 16}`, role: 'img', 'aria-label': `Latency of each write. ${verdict}` },
      h('rect', { x: x(0), width: x(firstMs) - x(0), height: BASE }),
      h('path', { class: 'writes', d: strokes.join('') }), h('path', { class: 'kill', d: `M${x(0)} 0V${BASE}` }),
      h('text', { x: x(0) - 5, y: 11, 'text-anchor': 'end' }, 'SIGKILL'), firstMs > 0 && h('text', { x: x(firstMs) + 5, y: 11 }, 'new leader responds'),
      [[from, 'start', '−' + ms(-from)], [0, 'middle', '0'], [to, 'end', ms(to)]].map(([at, anchor, text]) =>
        h('text', { x: x(at), y: BASE + 14, 'text-anchor': anchor }, text))),
    h('small', null, `Each bar is one write. The slowest took ${ms(longest)}.`))
}

if (new URLSearchParams(location.hash.slice(1)).has('demo')) sessionStorage.setItem('demo', 'on')
if (sessionStorage.getItem('demo')) follow()
