// Asks for a token when the nodes want one.
import { h } from './dom.js'
import { link, login as signIn } from './net.js'
import { refresh } from './store.js'

/** Signs in, and reads what there is to see. */
export const enter = token => token ? signIn(token).then(refresh) : Promise.resolve()

export function login(draw) {
  const onsubmit = e => {
    e.preventDefault()
    enter(e.target.elements.token.value.trim()).then(draw)
  }
  return h('form', { key: 'login', class: 'login', onsubmit },
    h('h1', null, 'Which token?'),
    h('p', { role: 'alert' }, link.locked),
    h('label', { for: 'token' }, 'Token'),
    h('input', { id: 'token', name: 'token', type: 'password', autocomplete: 'off', required: true }),
    h('button', { class: 'apply' }, 'Open'),
    h('p', null, h('small', null, 'On a node, “paceline token create NAME” makes one for looking. Where the command line is, “paceline ui” opens this page signed in.')))
}
