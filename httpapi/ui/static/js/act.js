// Every change goes through one sheet: it says what will happen, shows the same act
// as a command and for curl, and waits for a second click.
import { h } from './dom.js'
import { draw } from './main.js'
import { send } from './net.js'
import { may, refresh } from './store.js'

let open = null // the act that is being confirmed, as it was when the sheet opened

/**
 * A button that opens the sheet of an act; nothing if the caller may not do it.
 *   route, group   the operationId in the API, and the group that it concerns
 *   label, title   the text of the button, and the heading of the sheet
 *   says()         what will happen; it may hold a form
 *   request()      { method, path, body, headers, cli }; cli lists the arguments of paceline
 *   done(answer)   is called after a success
 */
export function act(a) {
  return may(a.route, a.group) && h('button', { key: a.label, class: 'act', 'aria-label': a.title, onclick: () => { open = { ...a }; draw() } }, a.label)
}

/** The content of the sheet, or null while it is closed. */
export function sheet() {
  if (!open) return null
  const a = open, r = a.request()
  const onsubmit = async e => {
    e.preventDefault()
    try {
      const answer = await send(r.method, r.path, r.body, r.headers)
      closeSheet()
      a.done?.(answer)
      await refresh()
    } catch (err) {
      a.problem = err.message
    }
    draw()
  }
  return h('form', { onsubmit, oninput: draw }, h('h2', null, a.title), a.says(), a.problem && h('p', { role: 'alert' }, a.problem),
    h('button', { type: 'submit', class: 'apply' }, a.label), h('button', { type: 'button', class: 'act', onclick: closeSheet }, 'Cancel'))
}

export function closeSheet() {
  open = null
  draw()
}
