// What a group runs, and how. It shows what the API returns: secrets have only names, and some tokens get no values.
import { h } from '../dom.js'
import { known, table } from '../parts.js'
import { may } from '../store.js'
import { names } from '../words.js'
import { editLimits, editTarget, editVariables } from './edit.js'
import { certificatesOf, verdictOf } from './hosts.js'
import { beginMaintenance } from './maintenance.js'
import { answer, templateOf, versionName } from './shared.js'

/**
 * @typedef {{ name: string, template: string, version: number, deleting?: boolean, service?: { https?: object } }} Group
 * @typedef {{ environment?: Record<string, string | null>, secrets?: Record<string, { secret: string, as?: string }> }} Template
 * @typedef {{ host: string, state: string, notAfter?: string, issuer?: string, secret?: string, renewAt?: string, notServedBy?: string[] }} Certificate
 * @typedef {[name: string, value: unknown]} Row
 */

const LONGEST = 500 // characters of a value, such as an error page
const MASKED = '\0' // the API's mask where a value cannot be null

/** Fields that have a section of their own, or that the cluster sets. */
const OMITTED = {
  template: ['name', 'version', 'environment', 'secrets', 'allowedEnv', 'rejectsRedirects', 'createdAt', 'revision'],
  group: ['name', 'version', 'rollout', 'completed', 'checkWaived', 'deleting', 'lastScaledAt', 'wokenAt', 'retriedAt', 'secretsAt', 'createdAt', 'updatedAt', 'revision'],
}

/** @param {Group} g */
export function settings(g) {
  const mayRead = may('get-template-version', g.template)

  return h('div', { class: 'settings' },
    answer(`Settings of ${versionName(g, g)}`, !g.deleting && [editVariables(g), editLimits(g), editTarget(g), beginMaintenance(g)]),
    h('p', { class: 'none' }, 'For all other settings, ', h('a', { href: '/ui/apply?kind=group&name=' + g.name }, `open ${g.name} in the editor`), '.'),
    mayRead ? known(templateOf(g), template) : h('p', { class: 'none' }, `Your token does not have permission to read template ${g.template}.`),
    section('Group', fields(g, OMITTED.group)),
    g.service?.https && certificates(g))
}

/** @param {Template} t */
function template(t) {
  /** @type {Row[]} */
  const environment = Object.entries(t.environment ?? {}).map(([name, value]) => [name, shown(value)])

  /** @type {Row[]} */
  const secrets = Object.entries(t.secrets ?? {})
    .map(([name, use]) => [name, ['secret ', h('code', null, use.secret), use.as === 'file' && ', as a file']])

  return [section('Environment', environment), section('Secrets', secrets), section('Program', fields(t, OMITTED.template))]
}

/**
 * @param {string} title
 * @param {Row[]} rows
 */
function section(title, rows) {
  const list = rows.map(([name, value]) => h('div', { key: name }, h('dt', null, h('code', null, name)), h('dd', null, value)))
  return h('section', { key: title, 'aria-label': title }, h('h2', null, title), rows.length > 0 ? h('dl', null, list) : h('p', { class: 'none' }, 'None.'))
}

/**
 * Lists an object's fields by their paths, as in "resources.cpu" or "volumes[0].path", so that those of a newer node appear too.
 * @param {object} object
 * @param {string[]} omitted
 * @param {string} prefix
 * @returns {Row[]}
 */
function fields(object, omitted = [], prefix = '') {
  return Object.entries(object).filter(([name]) => !omitted.includes(name)).flatMap(([name, value]) => {
    const isListOfObjects = Array.isArray(value) && typeof value[0] === 'object'
    if (isListOfObjects) return fields(Object.fromEntries(value.map((item, k) => [`${name}[${k}]`, item])), [], prefix)

    const isNested = typeof value === 'object' && !Array.isArray(value) && Object.keys(value ?? {}).length > 0
    return isNested ? fields(value, [], `${prefix}${name}.`) : [/** @type {Row} */ ([prefix + name, shown(value)])]
  })
}

/** @param {unknown} value */
function shown(value) {
  if (value === null || value === MASKED) return h('small', null, 'hidden from your token')
  if (value === '') return h('small', null, 'empty')

  const text = typeof value === 'string' ? value : JSON.stringify(value)
  return h('code', null, text.length > LONGEST ? text.slice(0, LONGEST) + '…' : text)
}

/** @param {Group} g */
function certificates(g) {
  const list = (/** @type {{ items: Certificate[] }} */ { items }) => table('Certificates', ['Host', 'State', 'Issuer', 'Expires', 'Renewal'], items.map(certificate))
  return h('section', { key: 'certificates' }, h('h2', null, 'Certificates'), known(certificatesOf(g.name), list))
}

/** @param {Certificate} c */
function certificate(c) {
  const { text, style } = verdictOf(c)
  const missing = c.notServedBy?.length ? `; not served by ${names(c.notServedBy)}` : ''

  return h('tr', { key: c.host },
    h('th', { scope: 'row' }, c.host),
    h('td', { class: style }, text, missing),
    h('td', null, c.issuer ?? '–'),
    h('td', null, day(c.notAfter)),
    h('td', null, c.secret ? ['from secret ', h('code', null, c.secret)] : day(c.renewAt)))
}

/** @param {string} [at] */
const day = at => at ? h('time', { datetime: at, title: at }, at.slice(0, 10)) : '–'
