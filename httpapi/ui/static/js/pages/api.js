import { h } from '../dom.js'

export const api = () => ({ title: 'api', body: h('h1', null, 'api') })
