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
    h('h1', null, 'Sign in'),
    h('p', { role: 'alert' }, link.locked),
    h('label', { for: 'token' }, 'Token'),
    h('input', { id: 'token', name: 'token', type: 'password', autocomplete: 'off', required: true }),
    h('button', { class: 'apply' }, 'Sign in'),
    h('p', null, h('small', null, 'To create a read-only token, run “paceline token create NAME” on a node. Or run “paceline ui” to open this page already signed in.')))
}
