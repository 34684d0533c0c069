import { h } from '../dom.js'

export const keyspaces = () => ({ title: 'keyspaces', body: h('h1', null, 'keyspaces') })
