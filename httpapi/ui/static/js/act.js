// Every change goes through one sheet: it says what will happen, shows the same act
// as a command and for curl, and waits for a second click.
//
//   editing ──confirm: a new key──► sending ──2xx──► closed
//      ▲──────────refused─────────────┤ ▲
//                           no answer ▼ │ send again: the same request and key
//                                   unknown
import { h, render } from './dom.js'
import { draw } from './navigation.js'
import { isHome, link, newKey, send, signedIn } from './net.js'
import { asCLI, asCurl } from './shell.js'
import { may, refresh, state } from './store.js'
import { sentence } from './words.js'

const dialog = document.getElementById('sheet')
let open = null // the act as it was when the sheet opened, with its phase, the request that was sent, and the error
let opener = null

// What to say about requests whose sheet is gone, by key. It survives a reload. The requests do not: they may hold secrets.
const unsettled = JSON.parse(sessionStorage.getItem('unsettled') ?? '{}')

function remember(key, text) {
  if (text) unsettled[key] = text
  else delete unsettled[key]
  sessionStorage.setItem('unsettled', JSON.stringify(unsettled))
}

/** Notices about changes that were left before their outcome was known. */
export const leftActs = () => Object.entries(unsettled).filter(([key]) => key !== open?.sent?.key)
  .map(([key, text]) => h('p', { key }, text, ' ', h('button', { onclick: () => { remember(key); draw() } }, 'Dismiss')))

/**
 * A button that opens the sheet of an act; nothing if the caller may not do it.
 *   route, group   the operationId in the API, and the group that it concerns
 *   label, title   the text of the button, and the heading of the sheet
 *   says()         what will happen; it may hold a form, whose controls are named as the API's fields
 *   request()      { method, path, body, headers, cli, piped }; cli lists the arguments of paceline
 *   send(request)  sends it in place of net.js, for a request that is no JSON or has no command
 *   done(answer)   is called after a success
 *   remedy(error)  what to show below a refusal, if there is a way on that the page does not offer
 */
export function act(a) {
  const onclick = e => {
    open = { ...a, phase: 'editing' }
    opener = e.currentTarget
    draw()
  }
  return may(a.route, a.group) &&
    h('button', { key: a.label, type: 'button', class: 'act', 'aria-label': a.title, 'aria-haspopup': 'dialog', 'data-route': a.route, onclick }, a.label)
}

async function submit(a) {
  if (a.phase === 'sending' || a !== open) return
  const again = a.phase === 'unknown'
  const r = a.sent ??= { ...JSON.parse(JSON.stringify(a.request())), key: newKey() }
  Object.assign(a, { phase: 'sending', error: null })
  remember(r.key, `“${a.title}” was sent, but its outcome is unknown. Check the events before retrying.`)
  dialog.querySelector('[type=submit]').focus() // the fields are about to be disabled
  draw()
  const sending = a.send?.(r) ?? send(r.method, r.path, r.body, { ...r.headers, 'Idempotency-Key': r.key })
  await sending.then(answer => {
    remember(r.key)
    if (open !== a) return
    closeSheet()
    a.done?.(answer)
  }, error => {
    const refused = !again && (error.status < 500 || error.status === 503) // a refused repeat says nothing about the first attempt
    if (refused) remember(r.key, open !== a && `“${a.title}” was rejected: ${error.message}.`)
    Object.assign(a, { error }, refused ? { phase: 'editing', sent: null } : { phase: 'unknown' })
  })
  refresh()
  draw()
  dialog.querySelector('[aria-invalid=true]')?.focus()
}

function form(a) {
  const r = a.sent ?? a.request()
  return h('form', { onsubmit: e => { e.preventDefault(); submit(a) }, oninput: draw, onchange: draw },
    h('h2', { id: 'sheet-title' }, a.title),
    h('fieldset', { disabled: a.phase !== 'editing' }, a.says()),
    a.error && failure(a),
    h('div', { key: 'buttons', class: 'acts' },
      h('button', { type: 'button', class: 'act', onclick: closeSheet }, a.phase === 'editing' ? 'Cancel' : 'Close'),
      h('button', { type: 'submit', class: 'apply', 'aria-disabled': String(a.phase === 'sending') },
        { editing: a.label, sending: 'Sending…', unknown: 'Retry' }[a.phase])),
    h('footer', { key: 'lines' }, r.cli && line(a, 'CLI', asCLI(r)), line(a, 'curl', asCurl(r, apiOrigin(), signedIn()))))
}

function failure({ phase, error, remedy }) {
  const { status, message, detail = message, hint, errors = [] } = error
  const unknown = phase === 'unknown'
  const advice = unknown ? 'The change may have been applied. It is safe to retry from this dialog: it will be applied only once.'
    : status === 412 ? 'The resource has changed since you opened this dialog. Cancel and review the latest version.' : sentence(hint)
  return h('div', { key: 'failure', id: 'sheet-failure', class: phase, role: 'alert' },
    h('p', null, h('b', null, unknown ? 'The outcome is unknown. ' : 'Nothing was changed. '), sentence(detail).replace(/\.?$/, '.')),
    errors.map(e => h('p', null, h('code', null, e.field), ' ', e.message)),
    advice && h('p', null, advice),
    !unknown && remedy?.(error))
}

/** Where curl reaches the API: not at the page's address, whose node may be dead, or which may be that of `paceline ui`. */
export function apiOrigin() {
  const { members } = state.cluster, api = members.find(m => m.name === link.node)?.api
  if (members.some(isHome)) return `${location.protocol}//${api ?? location.host}`
  if (!api || !signedIn() || location.protocol === 'https:') return location.origin
  return `${api.startsWith('127.') ? 'http' : 'https'}://${api}`
}

function line(a, kind, text) {
  const onclick = async e => {
    getSelection().selectAllChildren(e.currentTarget.previousSibling) // to copy by hand where the clipboard is closed
    if (await navigator.clipboard?.writeText(text).then(() => true, () => false) || document.execCommand('copy')) a.copied = text
    draw()
  }
  return [h('code', { 'data-as': kind }, text),
    h('button', { type: 'button', class: 'act', 'aria-live': 'polite', onclick }, a.copied === text ? 'Copied' : 'Copy as ' + kind)]
}

/** Draws, opens or closes the sheet. */
export function drawSheet() {
  if (link.locked) open = null
  render(dialog, open && form(open))
  for (const control of dialog.querySelectorAll('[name]')) {
    const wrong = open.error?.errors?.some(e => e.field === control.name)
    control.ariaInvalid = wrong ? 'true' : null
    if (wrong) control.setAttribute('aria-errormessage', 'sheet-failure')
  }
  if (open && !dialog.open) dialog.showModal()
  if (open || !opener) return
  dialog.close()
  const back = opener.isConnected ? opener : document.getElementById('page')
  opener = null
  back.focus({ preventScroll: true })
}

export function closeSheet() {
  open = null
  draw()
}

dialog.oncancel = closeSheet
// An Enter that is held down would open the sheet, confirm it, and begin again.
dialog.onkeydown = e => { if (e.repeat && e.key === 'Enter') e.preventDefault() }
