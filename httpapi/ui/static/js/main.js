// Starts the page: picks what the address asks for, and draws it after each
// news. Addresses are plain paths, so that each view can be linked to.
import { h, render } from './dom.js'
import { closeSheet, drawSheet } from './act.js'
import { bar, notice, settingsTabs } from './bar.js'
import { closeDialog, keys, redrawSearch } from './keys.js'
import { enter, login } from './login.js'
import { attach, go } from './navigation.js'
import { link } from './net.js'
import { forget, start, state } from './store.js'
import { sentence } from './words.js'
import { accessLog } from './pages/accesslog.js'
import { backups } from './pages/backups.js'
import { events } from './pages/events.js'
import { group } from './pages/group.js'
import { instance } from './pages/instance.js'
import { manual } from './pages/manual.js'
import { nodes } from './pages/nodes.js'
import { overview } from './pages/overview.js'
import { api } from './pages/api.js'
import { keyspaces } from './pages/keyspaces.js'
import { traffic } from './pages/traffic.js'
import { deploy } from './pages/deploy.js'
import { editor } from './pages/editor.js'
import { notifiers } from './pages/notifiers.js'
import { secrets } from './pages/secrets.js'
import { tokens } from './pages/tokens.js'

export const pages = {
  '': overview, groups: group, instances: instance, nodes, traffic, keyspaces, events, api,
  backups, 'access-log': accessLog, deploy, apply: editor, notifiers, secrets, tokens, manual,
}
const $ = id => document.getElementById(id)

const nowhere = () => ({ title: 'Page not found', body: [h('h1', null, 'Page not found'), h('p', null, h('a', { href: '/ui/' }, 'Go to the overview'))] })

// Names go into the paths of requests, so a link must not be able to bring a slash or a query along.
const address = () => /^[\w./-]*$/.test(location.pathname) ? location.pathname.split('/').slice(2) : ['%']

/** Calls a page. If it fails, what was drawn before must not stay: it would pass for live, and for what the address names. */
function describe(page, name, part) {
  try {
    return (Object.hasOwn(pages, page) ? pages[page] : nowhere)(name, draw, part)
  } catch (err) {
    reportError(err)
    return { title: 'Error', body: [h('h1', null, 'This page failed to render'), h('p', null, 'Reload the page. If the error persists, please report it: ', h('code', null, String(err)))] }
  }
}

const PATIENCE = 6000
let waitingSince = 0

/** What stands in place of a page until the nodes have sent the cluster's state. */
function connecting() {
  waitingSince ||= performance.now()
  const problem = link.problem || state.cluster?.problem
  if (performance.now() - waitingSince < PATIENCE) return h('p', { class: 'wait' }, problem || 'Connecting…')
  return h('div', { role: 'alert' }, h('h1', null, 'The cluster’s state could not be loaded'),
    h('p', { class: 'wait' }, sentence(problem || 'no node has sent it'), '. Retrying; you can also open the UI on another node.'))
}

/** Draws everything that is out of date. */
function draw() {
  const [page = '', name = '', part = ''] = address()
  render($('bar'), bar(page))
  render($('notice'), notice())
  if (link.locked) {
    forget()
    waitingSince = 0
    closeDialog()
    document.title = 'Sign in · Paceline'
    render($('page'), login(draw))
  } else if (!state.ready || !state.cluster || !state.caller) {
    render($('page'), connecting())
  } else {
    waitingSince = 0
    const { title, body, after } = describe(page, name, part)
    const text = title ? `${title} · Paceline` : 'Paceline'
    if (document.title !== text) document.title = text
    render($('page'), h('div', { key: page + '/' + name, class: 'view ' + (page || 'overview') }, settingsTabs(page), body))
    after?.($('page'))
  }
  drawSheet()
  redrawSearch()
}

attach({ draw, closeDialog, closeSheet })
addEventListener('popstate', () => { closeDialog(); closeSheet() })
addEventListener('resize', draw)
addEventListener('click', e => {
  const a = e.target.closest?.('a[href^="/ui/"]')
  if (!a || e.defaultPrevented || e.button || e.ctrlKey || e.metaKey || e.shiftKey || e.altKey) return
  e.preventDefault()
  go(a.getAttribute('href'))
})
keys(go)
const key = new URLSearchParams(location.hash.slice(1)).get('login') // of `paceline ui`
if (key) history.replaceState(null, '', location.pathname)
enter(key).then(() => start(draw))
