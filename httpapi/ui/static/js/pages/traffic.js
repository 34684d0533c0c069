import { h } from '../dom.js'

export const traffic = () => ({ title: 'traffic', body: h('h1', null, 'traffic') })
