// Starts the page: picks what the address asks for, and draws it after each
// news. Addresses are plain paths, so that each view can be linked to.
import { h, render } from './dom.js'
import { closeSheet, sheet } from './act.js'
import { bar, notice } from './bar.js'
import { closeDialog, keys } from './keys.js'
import { enter, login } from './login.js'
import { link } from './net.js'
import { start, state, watch } from './store.js'
import { events } from './pages/events.js'
import { group } from './pages/group.js'
import { instance } from './pages/instance.js'
import { nodes } from './pages/nodes.js'
import { overview } from './pages/overview.js'
import { api } from './pages/api.js'
import { keyspaces } from './pages/keyspaces.js'
import { traffic } from './pages/traffic.js'

const pages = { '': overview, groups: group, instances: instance, nodes, traffic, keyspaces, events, api }
const $ = id => document.getElementById(id)

/** Draws everything that is out of date. */
export function draw() {
  const [, , page = '', name = '', part = ''] = location.pathname.split('/').map(decodeURIComponent)
  const view = pages[page] ?? overview
  watch(page === 'groups' ? name : '')
  render($('bar'), bar(page))
  render($('notice'), notice())
  if (link.locked) {
    render($('page'), login(draw))
    return
  }
  if (!state.ready || !state.cluster) {
    render($('page'), h('p', { class: 'wait' }, link.problem || 'Asking the nodes …'))
    return
  }
  const { title, body, after } = view(name, draw, part)
  document.title = title ? `${title} · Paceline` : 'Paceline'
  render($('page'), h('div', { key: page + '/' + name, class: 'view ' + (page || 'overview') }, body))
  after?.($('page'))
  const form = sheet()
  render($('sheet'), form)
  if (!!form !== $('sheet').open) $('sheet')[form ? 'showModal' : 'close']()
}

/** Goes to a page of ours; the browser's back button returns. */
export function go(href, { replace = false } = {}) {
  const moved = new URL(href, location).pathname !== location.pathname
  history[replace ? 'replaceState' : 'pushState'](null, '', href)
  closeDialog()
  draw()
  if (moved) {
    scrollTo(0, 0)
    $('page').focus({ preventScroll: true })
  }
}

addEventListener('popstate', draw)
addEventListener('resize', draw)
addEventListener('click', e => {
  const a = e.target.closest?.('a[href^="/ui/"]')
  if (!a || e.button || e.ctrlKey || e.metaKey || e.shiftKey || e.altKey) return
  e.preventDefault()
  go(a.getAttribute('href'))
})
$('sheet').oncancel = closeSheet
keys(go)
const key = new URLSearchParams(location.hash.slice(1)).get('login') // of `paceline ui`
if (key) history.replaceState(null, '', location.pathname)
enter(key).then(() => start(draw))
setInterval(draw, 1000) // ages grow also when nothing arrives
