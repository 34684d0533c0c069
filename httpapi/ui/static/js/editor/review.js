// The editor's sheet: the plan of a text, and the apply of exactly that plan. It never prunes, deletes or reshards.
import { act } from '../act.js'
import { ADOPT_LABEL, findsKeptData } from '../adopt.js'
import { compare, differences } from '../difference.js'
import { h } from '../dom.js'
import { hint } from '../hint.js'
import { STRONG } from '../form.js'
import { draw } from '../navigation.js'
import { get, send } from '../net.js'
import { whyNot } from '../store.js'
import { sentence } from '../words.js'

/**
 * @typedef {import('./yaml.js').Description} Description
 * @typedef {import('../difference.js').Difference} Difference
 * @typedef {{ kind: string, name: string }} Ref
 * @typedef {Ref & {
 *   result: string, changes?: Difference[], consequences?: string[], review?: string, reshards?: boolean, unlaunchable?: string,
 *   image?: { unmountedVolumes?: string[], blocksLaunch?: boolean },
 * }} PlanItem
 * @typedef {PlanItem & { isUnseen: boolean, theirs: Difference[] }} Item
 * @typedef {{ message: string, hint?: string, errors?: { field: string, message: string }[] }} Problem
 */

/**
 * Reads all resources that the token covers.
 * @returns {Promise<Description[]>}
 */
export const exported = () => get('/v1/export' + STRONG).then(all => all.items)

/**
 * @template {Ref} T
 * @param {T[]} list
 * @param {Ref} ref
 */
export const find = (list, ref) => list.find(item => item.kind === ref.kind && item.name === ref.name)

/**
 * Plans a text, and compares what it changes with what the editor had loaded. The plan comes first: a write
 * before it shows in the export, and one after it makes the hash stale.
 * @param {string} text
 * @param {Description[]} loaded
 * @param {{ adoptData?: boolean }} choices
 */
async function review(text, loaded, choices) {
  /** @type {{ hash?: string, items?: PlanItem[] }} */
  const plan = await send('POST', '/v1/plan', { items: [], text, ...choices })
  const current = await exported()

  /** @type {Item[]} */
  const items = (plan.items ?? []).map(item => {
    const seen = find(loaded, item)
    const theirs = seen && item.result === 'changed' ? compare(seen.fields, find(current, item)?.fields) : []
    return { ...item, isUnseen: !seen && item.result === 'changed', theirs, wasDeleted: Boolean(seen) && item.result === 'created' }
  })
  return { hash: plan.hash, items }
}

/**
 * Why an item needs its name typed.
 * @param {Item & { wasDeleted?: boolean }} item
 */
function risksOf({ review: reason, isUnseen, theirs, wasDeleted }) {
  return [
    isUnseen && 'It exists, but was not opened in the editor. Fields that the text omits return to their defaults.',
    wasDeleted && 'It was deleted since you opened it.',
    reason && sentence(reason),
    theirs.length > 0 && 'It has changed since you opened it. To keep these changes, cancel and choose Reload; applying undoes those that your text lacks:',
  ].filter(Boolean)
}

/** @param {Item} item */
function planItem(item) {
  const warnings = [
    item.unlaunchable && `No node may launch it: ${item.unlaunchable}`,
    ...(item.image?.unmountedVolumes ?? []).map(path => `The image declares VOLUME ${path}, but no volume is mounted there, so ${item.image?.blocksLaunch ? 'no instance can start' : 'its files are deleted with each instance'}.`),
    ...risksOf(item),
  ]
  const others = differences(item.theirs)

  return h('li', { key: `${item.kind} ${item.name}` },
    h('b', null, `${item.kind} ${item.name}`), ' ', h('small', null, item.result === 'created' ? 'new' : item.result),
    item.result === 'changed' && differences(item.changes ?? []),
    item.consequences?.map(text => h('p', null, sentence(text))),
    h('div', { class: 'short' }, warnings.filter(Boolean).map(text => h('p', null, text)), others))
}

/**
 * Shows why a text has no plan, with the line that the node names.
 * @param {Problem} problem
 * @param {string} text
 */
export function mistake({ message, hint: advice, errors = [] }, text) {
  const line = text.split('\n')[Number(/^line (\d+)/.exec(message)?.[1]) - 1]
  return h('div', { key: 'mistake', class: 'short', role: 'alert' },
    h('p', null, sentence(message)),
    line && h('p', null, h('code', null, line)),
    errors.map(e => h('p', null, h('code', null, e.field), ' ', e.message)),
    advice && !message.includes(advice) && h('p', null, hint(advice)))
}

/**
 * @param {{ text: string, loaded: Description[] }} draft
 * @param {(problem: Problem | null) => void} onPlanned
 * @param {(items: Ref[]) => void} onApplied
 */
function begin({ text, loaded }, onPlanned, onApplied) {
  /** @type {{ hash?: string, items: Item[] } | null} */
  let plan = null
  /** @type {Problem | null} */
  let problem = null
  /** @type {{ adoptData?: boolean }} */
  const choices = {}

  const makePlan = async () => {
    problem = null
    plan = await review(text, loaded, choices).catch(err => {
      problem = err
      return null
    })
    onPlanned(problem)
    draw()
  }

  const adopt = () => {
    choices.adoptData = true
    makePlan()
    draw()
  }

  const says = () => {
    if (problem) return [mistake(problem, text), findsKeptData(problem) && h('button', { key: 'adopt', type: 'button', class: 'act', onclick: adopt }, ADOPT_LABEL)]
    if (!plan) return h('p', { class: 'wait' }, 'Loading…')
    return h('ul', { class: 'plan', tabindex: 0, 'aria-label': 'Plan' }, plan.items.map(planItem))
  }

  const blocked = () => {
    if (!plan) return true
    if (plan.items.some(item => item.reshards)) return 'To change a layout, choose Reshard on the keyspace’s page.'
    if (!plan.hash) return 'The cluster matches the text.'
    return plan.items.map(item => whyNot('put-' + item.kind, item.name.split('/')[0])).find(Boolean) ?? false
  }

  const request = () => ({
    method: 'POST', path: '/v1/apply?' + new URLSearchParams({ reason: 'applied from the web UI' }),
    body: { items: [], text, plan: plan?.hash, ...choices }, piped: text,
    cli: ['apply', '-f', '-', '--plan', plan?.hash, ...choices.adoptData ? ['--adopt-data'] : []],
  })

  const conflict = async () => {
    const old = plan?.hash
    await makePlan()
    return plan?.hash !== old && h('p', null, 'The cluster has changed, and the plan above is new. Your text is kept.')
  }

  if (text.trim()) makePlan()
  else problem = { message: 'The editor is empty.' }

  const confirm = () => [...new Set(plan?.items.filter(item => risksOf(item).length > 0).map(item => item.name))].join(' ')
  return { says, blocked, request, conflict, confirm, done: () => onApplied(plan?.items ?? []) }
}

/**
 * The button that plans the editor's text.
 * @param {() => { text: string, loaded: Description[] }} draft
 * @param {(problem: Problem | null) => void} onPlanned
 * @param {(items: Ref[]) => void} onApplied
 */
export function reviewButton(draft, onPlanned, onApplied) {
  return act({ route: 'apply', label: 'Review the plan', verb: 'Apply', title: 'Review the plan', begin: () => begin(draft(), onPlanned, onApplied) })
}
