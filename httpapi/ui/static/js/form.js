// A sheet with fields. It keeps the resource as it was when the sheet opened, and a draft of texts, both in memory only.
// If somebody else was faster, the draft moves onto their version: what was typed stays, and the rest follows.
import { act } from './act.js'
import { compare, differences } from './difference.js'
import { h } from './dom.js'
import { draw } from './navigation.js'
import { send } from './net.js'
import { sentence } from './words.js'

/**
 * @typedef {Record<string, string>} Draft the texts of the fields, by name; a checked box has "true"
 *
 * @typedef {object} Field
 * @property {string} name its path in the API, such as "resources.cpu"
 * @property {string} label
 * @property {string} [flag] its flag in the CLI
 * @property {Record<string, string> | [string, string][]} [options] the labels of a choice, by value
 * @property {Record<string, any>} [input] attributes of the control; with rows, it keeps line breaks
 * @property {string} [hint]
 * @property {string} [style] a class for the layout, such as "wide"
 * @property {boolean} [rare] folds it away
 * @property {boolean} [isVariable] puts it into the grid of variables
 *
 * @typedef {{ base: any, draft: Draft }} Editing base is the resource, and undefined while one is created
 *
 * @typedef {object} Derived
 * @property {Field[]} changed the fields that differ from the resource
 * @property {Field[]} filled the fields that are not empty
 * @property {Record<string, string>} condition If-Match, or If-None-Match for a creation
 *
 * @typedef {Editing & Derived} Form
 *
 * @typedef {object} Spec
 * @property {any} [current] the resource, if the page has it; otherwise it is loaded when the sheet opens
 * @property {(query: string) => Promise<any>} [load] reads the resource; without it, the form creates one
 * @property {(base: any) => Draft} values
 * @property {(editing: Editing) => Field[]} fields
 * @property {(form: Form) => unknown} [says] what will happen
 * @property {(form: Form) => string | boolean} [blocked] why nothing can be sent yet, as for act; by default, that an edit changes nothing
 * @property {(form: Form) => object} request as for act; its secret, which no command shows, is sent in place of a body
 * @property {(form: Form) => Promise<unknown>} [check] throws before each attempt, if something has changed that the condition does not cover
 * @property {(error: any, draft: Draft) => void} [refused] is called after a 409 or 412, and may change the draft to offer a way on
 * @property {boolean} [isKeyless] the route refuses an Idempotency-Key, so only the condition keeps it from acting twice
 * @property {(answer: any) => unknown} [shows]
 * @property {(answer: any) => void} [done]
 * @property {(error: any) => unknown} [remedy]
 *
 * @typedef {{ route: string, group?: string | true, label: string, title: string, verb?: string }} Button
 */

export const STRONG = '?consistency=strong'

/**
 * The error of a check that has found another change.
 * @param {string} message
 */
export const overtaken = message => Object.assign(new Error(message), { status: 412 })

/** The attributes of a field that names a new resource. */
export const NAME = { required: true, maxlength: 63, pattern: '[a-z0-9]([a-z0-9\\-]*[a-z0-9])?', title: 'Lowercase letters, digits and dashes' }

/**
 * A typed name as it may stand in a path or a command.
 * @param {string} [text]
 */
export const nameOr = text => new RegExp(`^${NAME.pattern}$`).test(text ?? '') ? String(text) : 'NAME'

/**
 * A button that opens a form; see act for the other properties.
 * @param {Spec & Button} spec
 */
export function form(spec) {
  return act({ verb: spec.load ? 'Save' : undefined, ...spec, begin: () => begin(spec) })
}

/** @param {Spec} spec */
function begin(spec) {
  /** @type {any} */
  let base
  /** @type {Draft} */
  let before = {}
  /** @type {Draft} */
  let draft = {}
  let isLoaded = false
  let problem = ''
  let retryAt = 0

  const isChanged = (/** @type {string} */ name) => (draft[name] ?? '') !== (before[name] ?? '')

  const moveOnto = (/** @type {any} */ resource) => {
    const typed = Object.entries(draft).filter(([name]) => isChanged(name))
    base = resource
    before = spec.values(resource)
    draft = { ...before, ...Object.fromEntries(typed) }
    isLoaded = true
  }

  const load = () => {
    retryAt = Infinity
    spec.load?.('').then(moveOnto, err => {
      problem = sentence(err.message)
      retryAt = performance.now() + 1000
    }).then(draw)
  }

  /** @returns {Form} */
  const now = () => {
    const fields = spec.fields({ base, draft })
    /** @type {Record<string, string>} */
    const condition = base ? { 'If-Match': `"${base.revision}"` } : { 'If-None-Match': '*' }
    return { base, draft, condition, changed: fields.filter(f => isChanged(f.name)), filled: fields.filter(f => draft[f.name]) }
  }

  const says = () => {
    if (isLoaded) return [controls(spec.fields({ base, draft }), draft), spec.says?.(now())]
    if (performance.now() >= retryAt) load()
    return h('p', { class: 'wait', role: 'status' }, problem ? `Could not load the current settings, and trying again. ${problem}` : 'Loading…')
  }

  const blocked = () => {
    if (!isLoaded) return true
    return spec.blocked ? spec.blocked(now()) : Boolean(base) && now().changed.length === 0 && 'No changes yet.'
  }

  const conflict = async (/** @type {{ status: number }} */ error) => {
    spec.refused?.(error, draft)
    if (!spec.load) return error.status === 412 && h('p', null, 'Your input is kept.')

    const old = base
    const failure = await spec.load(STRONG).then(moveOnto, err => sentence(err.message))
    if (failure) return h('p', null, 'Your input is kept, but the current version could not be read. ', failure)

    const list = compare(old, base)
    if (list.length === 0 && old.revision === base.revision) return false
    return [
      h('p', null, list.length > 0 ? 'This has changed since you opened the dialog:' : 'It was written again meanwhile, with the same settings.'),
      differences(list),
      h('p', null, 'Your input is kept, and the other fields have their new values. Confirm again to apply it.'),
    ]
  }

  const checkAndSend = async (/** @type {any} */ r) => {
    await spec.check?.(now()).catch(err => { throw Object.assign(err, { status: err.status < 500 ? err.status : 503 }) }) // nothing was sent
    return send(r.method, r.path, r.secret === undefined ? r.body : new Blob([r.secret]), { ...r.headers, 'Idempotency-Key': spec.isKeyless ? '' : r.key })
  }

  if (spec.current || !spec.load) moveOnto(spec.current)

  return { says, blocked, conflict, request: () => spec.request(now()), send: checkAndSend }
}

/**
 * @param {Field[]} fields
 * @param {Draft} draft
 */
function controls(fields, draft) {
  const parts = Object.groupBy(fields, f => f.rare ? 'rare' : f.isVariable ? 'variables' : 'usual')
  const grid = (/** @type {Field[]} */ list, style = '') => h('div', { key: 'grid ' + style, class: 'fields ' + style }, list.map(f => control(f, draft)))

  return h('div', { key: 'fields', class: 'form' },
    parts.usual && grid(parts.usual),
    parts.usual && parts.variables && h('h3', { key: 'heading' }, 'Variables'),
    parts.variables && grid(parts.variables, 'variables'),
    parts.rare && h('details', { key: 'rare' }, h('summary', null, 'Advanced settings'), grid(parts.rare)))
}

/**
 * @param {Field} field
 * @param {Draft} draft
 */
function control({ name, label, options, input = {}, hint, style = '' }, draft) {
  if (input.type === 'checkbox') {
    const oninput = (/** @type {{ target: HTMLInputElement }} */ e) => { draft[name] = e.target.checked ? 'true' : '' }
    return h('label', { key: name, class: 'check ' + style }, h('input', { ...input, name, checked: Boolean(draft[name]), oninput }), label)
  }

  const value = draft[name] ?? ''
  const oninput = (/** @type {{ target: HTMLInputElement }} */ e) => { draft[name] = e.target.value }
  const props = { ...input, name, value, oninput }
  const text = { ...props, autocomplete: 'off', autocapitalize: 'off', spellcheck: 'false' }
  const choices = Array.isArray(options) ? options : Object.entries(options ?? {})

  return h('label', { key: name, class: 'field ' + style }, h('small', null, label),
    options ? h('select', props, choices.map(([v, words]) => h('option', { key: v, value: v, selected: v === value }, words)))
      : input.rows ? h('textarea', { ...text, onkeydown: input.rows === 1 ? submitOnEnter : null }) : h('input', text),
    hint && h('small', null, hint))
}

/**
 * A box that looks like one line acts like one. Shift and Enter, or a paste, still add line breaks.
 * @param {KeyboardEvent & { target: HTMLTextAreaElement }} e
 */
function submitOnEnter(e) {
  if (e.key !== 'Enter' || e.shiftKey || e.isComposing) return
  e.preventDefault()
  if (!e.repeat) e.target.form?.requestSubmit()
}

/**
 * The texts of a resource's fields.
 * @param {any} resource
 * @param {Field[]} fields
 * @returns {Draft}
 */
export function valuesOf(resource, fields) {
  const valueAt = (/** @type {string} */ path) => path.split('.').reduce((object, name) => object?.[name], resource)
  return Object.fromEntries(fields.map(f => [f.name, String(valueAt(f.name) ?? '')]))
}

/**
 * Some fields as a JSON merge patch, in which an empty one is null.
 * @param {Draft} draft
 * @param {Field[]} fields
 */
export function patchOf(draft, fields) {
  /** @type {Record<string, any>} */
  const patch = {}
  for (const f of fields) {
    const [outer, inner] = f.name.split('.')
    const value = valueOf(draft[f.name], f.input?.type)
    patch[outer] = inner ? { ...patch[outer], [inner]: value } : value
  }
  return patch
}

/**
 * @param {string | undefined} text
 * @param {string | undefined} type
 */
function valueOf(text, type) {
  if (type === 'checkbox') return Boolean(text)
  if (!text) return null
  return type === 'number' ? Number(text) : text
}

/**
 * Some fields as the flags of a command.
 * @param {Draft} draft
 * @param {Field[]} fields
 */
export function flagsOf(draft, fields) {
  return fields.filter(f => f.flag).flatMap(f => {
    const value = valueOf(draft[f.name], f.input?.type) ?? (f.input?.type === 'number' ? 0 : '')
    return typeof value === 'boolean' ? [`--${f.flag}=${value}`] : ['--' + f.flag, String(value)]
  })
}
