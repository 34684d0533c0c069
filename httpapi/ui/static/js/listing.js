// What the pages of secrets, tokens and notifiers share.
import { h } from './dom.js'
import { getAll } from './net.js'
import { known, table } from './parts.js'
import { may, read, whyNot } from './store.js'

/**
 * A reading of all items of a listing. It has another shape than the reading of the path itself, and so another key.
 * @param {string} path
 */
export const readAll = path => read('all of ' + path, { every: 5000, load: () => getAll(path) })

/**
 * The loader of a form, for a resource that has no route of its own.
 * @param {string} path
 * @param {string} name
 */
export const loadListed = (path, name) => async (/** @type {string} */ query) => {
  const found = (await getAll(path + query)).find((/** @type {{ name: string }} */ item) => item.name === name)
  if (!found) throw new Error(`${name} does not exist any more.`)
  return found
}

/**
 * @typedef {object} Listing
 * @property {string} title
 * @property {string} about
 * @property {string} route
 * @property {string} path
 * @property {unknown[]} acts
 * @property {unknown} [findings]
 * @property {string[]} heads of the columns between the name and the acts
 * @property {(item: any, all: any[]) => { cells: unknown[], acts: unknown[] }} row
 */

/**
 * A page with one table, whose rows have the names of their items as ids.
 * @param {Listing} listing
 */
export function listingPage({ title, about, route, path, acts, findings, heads, row }) {
  const tr = (/** @type {{ name: string }} */ item, /** @type {any[]} */ all) => {
    const drawn = row(item, all)
    return h('tr', { key: item.name, id: RESERVED.includes(item.name) ? null : item.name },
      h('th', { scope: 'row' }, item.name), drawn.cells, h('td', { class: 'row-acts' }, h('div', { class: 'acts' }, drawn.acts)))
  }
  const list = (/** @type {any[]} */ items) => items.length > 0 ? table(title, ['Name', ...heads, '#Actions'], items.map(item => tr(item, items)))
    : h('p', { class: 'none' }, `There are no ${title.toLowerCase()} yet.`)

  return {
    title,
    body: [
      h('header', { key: 'head', class: 'head' }, h('div', null, h('h1', null, title), h('p', { class: 'none' }, about)), h('div', { class: 'acts' }, acts)),
      findings,
      may(route, undefined) ? known(readAll(path), list) : h('p', { key: 'denied' }, `You cannot list ${title.toLowerCase()}. `, whyNot(route, undefined)),
    ],
  }
}

const RESERVED = ['bar', 'notice', 'page', 'dialog', 'sheet', 'sheet-title', 'sheet-failure', 'found', 'more-places'] // ids of the document
