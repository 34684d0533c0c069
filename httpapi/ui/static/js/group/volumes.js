// A group's volumes: where each is, how large, how far its move is, and which retired copies are left.
import { h } from '../dom.js'
import { known } from '../parts.js'
import { read, state } from '../store.js'
import { bytes, count, names } from '../words.js'
import { advice, answer, capital, entries, entry, hrefOf, when } from './shared.js'

/**
 * @typedef {{ name: string }} Group
 * @typedef {{ to: string, phase: string, reason?: string, actor?: string, startedAt: string }} Move
 * @typedef {{ pass: number, bytes: number, totalBytes: number, copiedBytes: number }} Progress
 * @typedef {{ node: string, id: string, generation: number, state: string, reason?: string, bytes?: number, retiredAt?: string }} Copy
 * @typedef {{ state: string, reason?: string, hint?: string, savedAt?: string, schedule?: string }} Backup
 * @typedef {{
 *   group: string, name: string, state: string, node?: string, reason?: string, path?: string, directory?: string, bytes?: number,
 *   attached?: boolean, held?: string, unconfined?: boolean, move?: Move, progress?: Progress, copies?: Copy[], backup?: Backup,
 *   guests?: string[],
 * }} Volume
 */

/** @type {Map<string, string>} what follows a volume's name, by its state */
const STATES = new Map([
  ['pending', 'is waiting for a node'], ['creating', 'is being created'], ['ready', 'is ready'], ['moving', 'is moving'],
  ['detached', 'is detached'], ['unused', 'is unused'], ['node_down', 'is on a node that is down'], ['missing', 'is missing'],
  ['deleted', 'was deleted'], ['unknown', 'is not known to the cluster'],
])

/** @type {Map<string, string>} */
const PHASES = new Map([
  ['copying', 'Copying while the instance runs'], ['waiting', 'Waiting for runs to end'], ['frozen', 'Copying the rest while the instance is stopped'],
])

/** @type {Map<string, string>} */
const BACKUP_STATES = new Map([['excluded', 'Excluded from backups'], ['unknown', 'Its last backup is unknown']])

/** @param {Volume} v */
const stateOf = v => v.move?.phase === 'failed' && !isUnavailable(v) ? 'has a failed move' : STATES.get(v.state) ?? `is ${v.state}`

/** @param {Volume} v */
const isUnavailable = v => v.state === 'missing' || v.state === 'node_down'

/** @param {Volume} v */
const needsAttention = v => isUnavailable(v) || v.move?.phase === 'failed' || v.state === 'unknown'

/**
 * The mounted volumes, also those of other groups, a line each; false if the group has none.
 * @param {Group} g
 */
export function volumeSummary(g) {
  /** @type {Volume[]} */
  const all = state.volumes
  const isOwn = (/** @type {Volume} */ v) => v.group === g.name
  const items = all.filter(v => isOwn(v) ? v.attached : v.guests?.includes(g.name)).map(v => h('li', { key: `${v.group}/${v.name}` },
    h('a', { href: hrefOf({ name: v.group }, 'volumes') }, isOwn(v) ? v.name : `${v.group}/${v.name}`), ' ',
    h('span', { class: needsAttention(v) ? 'short' : 'state' }, whereabouts(v), isOwn(v) && v.guests && `, shared with ${names(v.guests)}`)))

  return items.length > 0 && h('ul', null, items)
}

/** @param {Volume} v */
function whereabouts(v) {
  if (!v.node) return stateOf(v)
  if (v.state === 'node_down') return `is on ${v.node}, which is down`
  return v.state === 'ready' && !v.move ? `on ${v.node}` : `on ${v.node} ${stateOf(v)}`
}

/**
 * The tab reads the volumes itself: sizes, directories and progress are not in the live rows.
 * @param {Group} g
 */
export function volumes(g) {
  return known(read(`/v1/volumes?group=${g.name}`), (/** @type {{ items: Volume[] }} */ { items }) => {
    if (items.length === 0) {
      return [answer('No volumes'), advice('A volume is a directory on one node that outlives the instance:', `paceline deploy ${g.name} --volume NAME[:PATH]`)]
    }

    const held = items.find(v => v.held)?.held
    const moving = items.find(v => v.move)
    return [
      answer(headline(items)),
      held && h('p', { class: 'short' }, `Nothing is launched until you deploy, restart or roll back the group: ${held}.`),
      moving?.move && move(moving, moving.move),
      entries(items.map(row)),
    ]
  })
}

/** @param {Volume[]} items */
function headline(items) {
  const worst = items.find(needsAttention) ?? items.find(v => v.attached && v.state !== 'ready')
  if (worst) return `Volume ${worst.name} ${stateOf(worst)}`

  const mounted = items.filter(v => v.attached)
  if (mounted.length === 0) return 'The group mounts no volumes'
  return `${mounted.length === 1 ? `Volume ${mounted[0].name} is` : `${mounted.length} volumes are`} ready on ${mounted[0].node}`
}

/**
 * All volumes of a group move together, so any of them describes the move.
 * @param {Volume} v
 * @param {Move} m
 */
function move(v, m) {
  const command = `paceline volume move ${v.group}/${v.name}`
  const origin = h('p', null, h('small', null, 'Requested ', m.actor && `by ${m.actor} `, when(m.startedAt), '.'))

  if (m.phase === 'failed') {
    return h('section', { key: 'move', class: 'volume-move', 'aria-label': 'Move' },
      h('p', { class: 'short' }, `The move to ${m.to} failed${m.reason ? ': ' + m.reason : ''}. The data is still on ${v.node}.`),
      advice('To resume it:', `${command} ${m.to}`), advice('To cancel it:', `${command} --cancel`), origin)
  }

  return h('section', { key: 'move', class: 'volume-move', 'aria-label': 'Move' },
    h('p', null, `Moving from ${v.node} to ${m.to}. ${PHASES.get(m.phase) ?? capital(m.phase)}.`),
    progress(v.progress),
    m.reason && h('p', { class: 'short' }, `It was last interrupted: ${m.reason}.`),
    origin)
}

/** @param {Progress} [p] */
function progress(p) {
  if (!p) return h('p', { class: 'none' }, 'The target has not reported any progress yet.')

  const total = p.totalBytes > 0 ? ` of ${bytes(p.totalBytes)}` : ''
  return h('p', null,
    p.totalBytes > 0 && h('progress', { max: p.totalBytes, value: p.bytes, 'aria-label': `Progress of pass ${p.pass}` }),
    `Pass ${p.pass}: ${bytes(p.bytes)}${total}; ${bytes(p.copiedBytes)} transferred.`)
}

/** @param {Volume} v */
function row(v) {
  const mount = v.path ?? `$PACELINE_VOLUMES/${v.name}`

  return entry(v.name, [h('b', null, v.name), h('small', null, bytes(v.bytes))], [
    h('p', null, h('span', { class: needsAttention(v) && 'short' }, `It ${stateOf(v)}${v.reason ? ': ' + v.reason : ''}. `),
      v.attached && ['The instance finds it at ', h('code', null, mount), '.']),
    v.node && h('p', null, 'Node ', nodeLink(v.node), v.directory && [': ', h('code', null, v.directory)]),
    v.unconfined && h('p', { class: 'short' }, `Node ${v.node} cannot close it to its other process instances.`),
    v.backup && backup(v.backup),
    nextStep(v),
    v.copies && copies(v, v.copies),
  ])
}

/** @param {Backup} b */
function backup(b) {
  const isUnprotected = b.state === 'unprotected'

  return h('p', { class: 'volume-backup' },
    b.savedAt && ['Last good backup ', when(b.savedAt), b.schedule ? `, by schedule ${b.schedule}. ` : '. '],
    b.reason && h('span', { class: isUnprotected && 'short' }, `${BACKUP_STATES.get(b.state) ?? capital(b.state)}: ${b.reason}.`))
}

/** @param {string} node */
const nodeLink = node => h('a', { href: '/ui/nodes/' + node }, node)

/** @param {Volume} v */
function nextStep(v) {
  const title = `${v.group}/${v.name}`

  switch (v.state) {
    case 'node_down':
      return h('p', { class: 'none' }, `The group waits for ${v.node} to return, and is not started elsewhere.`)
    case 'missing':
    case 'unknown':
      return advice('To see which nodes have a copy, and how to go on:', `paceline volume get ${title}`)
    case 'detached':
      return advice('Its data is kept until you delete it:', `paceline volume delete ${title}`)
    default:
      return false
  }
}

/**
 * @param {Volume} v
 * @param {Copy[]} list
 */
function copies(v, list) {
  const retired = [...new Set(list.filter(c => c.state === 'retired').map(c => c.node))]
  const node = retired.length === 1 ? retired[0] : 'NODE'

  const item = (/** @type {Copy} */ c) => h('li', { key: `${c.node} ${c.id} ${c.generation}` },
    `${capital(c.state === 'deleting' ? 'deleting the' : c.state)} copy on `, nodeLink(c.node), `, ${c.bytes === undefined ? 'size unknown' : bytes(c.bytes)}`,
    c.retiredAt && [', retired ', when(c.retiredAt)], c.reason && `: ${c.reason}`)

  return [
    h('ul', { class: 'volume-copies', 'aria-label': count(list.length, 'other copy', 'other copies') }, list.map(item)),
    retired.length > 0 && !isUnavailable(v) &&
      advice(`Retired copies are not used. To free the space on ${names(retired)}:`, `paceline volume delete ${v.group}/${v.name} --copy ${node}`),
  ]
}
