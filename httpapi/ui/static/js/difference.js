// What differs between two versions of a resource, field by field.
import { h } from './dom.js'

/** @typedef {{ field: string, from?: unknown, to?: unknown }} Difference */

const LONGEST = 200 // characters of a value
const BOOKKEEPING = /^(program\.|policies\.[^.]+\.)?(revision|createdAt|updatedAt|lastScaledAt|lastTriggeredAt|state)$/

/**
 * Compares two objects, without the fields that every write changes.
 * @param {any} before
 * @param {any} after
 * @param {string} field the path of both
 * @returns {Difference[]}
 */
export function compare(before, after, field = '') {
  if (BOOKKEEPING.test(field) || JSON.stringify(before) === JSON.stringify(after)) return []

  const names = [before, after].every(hasFields) ? [...new Set(Object.keys({ ...before, ...after }))] : []
  if (names.length === 0) return [{ field, from: before, to: after }]
  return names.flatMap(name => compare(own(before, name), own(after, name), field ? `${field}.${name}` : name))
}

/** @param {unknown} value */
const hasFields = value => value === undefined || (typeof value === 'object' && value !== null && !Array.isArray(value))

/**
 * @param {any} object
 * @param {string} name
 */
const own = (object, name) => object && Object.hasOwn(object, name) ? object[name] : undefined

/**
 * Lists differences as "maxSize 3 → 5". A plan leaves out both values where they may be secret.
 * @param {Difference[]} list
 */
export function differences(list) {
  const values = (/** @type {Difference} */ d) => d.from === undefined && d.to === undefined ? '(not shown)' : `${brief(d.from)} → ${brief(d.to)}`
  return list.length > 0 && h('ul', { class: 'differences' }, list.map(d => h('li', null, h('code', null, d.field), ' ', values(d))))
}

/** @param {unknown} value */
function brief(value) {
  const text = JSON.stringify(value) ?? 'none'
  return text.length > LONGEST ? text.slice(0, LONGEST) + '…' : text
}
