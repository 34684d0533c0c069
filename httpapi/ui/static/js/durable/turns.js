// The recent turns of a durable key, and the links between turns.
import { h } from '../dom.js'
import { table } from '../parts.js'
import { count, names, stamp } from '../words.js'
import { drawName } from './names.js'

/**
 * @typedef {import('./names.js').Name} Name
 * @typedef {Name & { kind: string, id: string, group: string, name?: string }} Link a message, a question, a task or a listener, and the key at its other end
 * @typedef {{ taskResult?: string, changed?: string[], deleted?: string[], indexes?: string[], listed?: string[], alarm?: string, started?: Link[], responded?: { to: string, status: number }[], omitted?: number }} Changes
 * @typedef {{ queueSeconds: number, programSeconds: number, commitSeconds: number, readSeconds?: number }} Waits
 * @typedef {{ result: string, status?: number, error?: string, savable?: boolean, tries: number, firstTry: string }} Result
 * @typedef {Changes & Waits & Result & { group: string, id: string, cause: string, causedBy?: Link, traceId?: string, time: string, node: string, version?: number }} Turn
 * @typedef {{ turns: Turn[], since: string, missingNodes?: string[] }} Turns
 * @typedef {{ id: string, isToCause: boolean, isInView?: boolean }} Followed the link by which the user has come, and its direction
 * @typedef {(link: Link, isToCause: boolean) => void} Follow
 */

const SHOWN_ID = 8 // characters, as in `paceline durable turns`

/**
 * Draws a key's turns, the newest first. It marks those at the end of a link that was followed.
 * @param {Name} name
 * @param {Turns} list
 * @param {Followed | undefined} followed
 * @param {Follow} follow
 */
export function turnsPart(name, { turns, since, missingNodes }, followed, follow) {
  if (followed) scrollOnceTo(followed)

  const rows = turns.map(t => turnRow(t, isFollowed(t, followed), follow)).reverse()
  const isLost = followed && !turns.some(t => isFollowed(t, followed))
  return [
    h('div', { class: 'durable-head' }, h('h3', null, 'Recent turns of ', drawName(name))),
    isLost && h('p', { class: 'short', role: 'status' }, followed.isToCause ? 'The history does not have the turn that you have followed.' : 'The turn that you have followed has not run yet, or is no longer in the history.'),
    missingNodes && h('p', { class: 'short' }, `Turns may be missing, because ${names(missingNodes)} did not respond.`),
    turns.length > 0 ? table('Recent turns', ['Time', 'Cause', 'Status', 'Changes', '#Version', '#Queue + program + commit'], rows) : h('p', { class: 'none' }, 'No recent turns.'),
    h('small', null, `The present nodes have all their turns since ${stamp(since)}. Successful GET requests and questions are left out.`,
      turns.some(t => t.savable) && [' To save a failed turn for a test, run ', h('code', null, `paceline durable save-turn ${turns[0].group} KEY ID`), '.']),
  ]
}

/**
 * Scrolls to the marked turn after the page is drawn.
 * @param {Followed} followed
 */
function scrollOnceTo(followed) {
  if (followed.isInView) return
  followed.isInView = true
  requestAnimationFrame(() => (document.querySelector('#key-turns [aria-current]') ?? document.getElementById('key-turns'))?.scrollIntoView({ block: 'center' }))
}

/**
 * @param {Turn} t
 * @param {Followed | undefined} followed
 */
function isFollowed(t, followed) {
  if (!followed) return false
  return followed.isToCause ? Boolean(t.started?.some(link => link.id === followed.id)) : t.causedBy?.id === followed.id
}

/**
 * @param {Turn} t
 * @param {boolean} isMarked
 * @param {Follow} follow
 */
function turnRow(t, isMarked, follow) {
  const cause = t.causedBy
  const waits = [t.queueSeconds, t.programSeconds, t.commitSeconds].map(seconds => Math.round(1000 * seconds))
  return h('tr', { key: `${t.node}/${t.id}/${t.time}`, 'aria-current': isMarked ? 'true' : null },
    h('th', { scope: 'row', title: `${t.time}, on ${t.node}` }, stamp(t.time), h('small', { title: t.id }, t.id.slice(0, SHOWN_ID))),
    h('td', { class: 'wraps' }, cause ? linkButton(h('bdi', null, t.cause), () => follow(cause, true)) : h('bdi', null, t.cause),
      t.traceId && h('small', null, `trace ${t.traceId}`)),
    h('td', { class: t.result === 'failed' ? 'short wraps' : null }, describeResult(t)),
    h('td', { class: 'wraps' }, drawChanges(t, follow)),
    h('td', { class: 'n' }, String(t.version ?? '–')),
    h('td', { class: 'n' }, `${waits.join(' + ')} ms`, t.readSeconds ? h('small', null, `reads ${Math.round(1000 * t.readSeconds)} ms`) : null))
}

/**
 * @param {unknown} label
 * @param {() => void} onclick
 */
const linkButton = (label, onclick) => h('button', { type: 'button', class: 'key-link', onclick }, label)

/** @param {Result} t */
function describeResult({ result, status, error, tries, firstTry }) {
  const repeated = tries > 1 ? `${result} ${count(tries, 'time')} since ${stamp(firstTry)}` : result
  if (result === 'failed') return `${repeated}: ${error ?? `status ${status}`}`
  if (result === 'unknown') return `${status}, but its commit was not confirmed`
  return result === 'replayed' || result === 'deferred' ? repeated : String(status)
}

/**
 * @param {Turn} t
 * @param {Follow} follow
 */
function drawChanges(t, follow) {
  const values = (/** @type {string} */ verb, /** @type {string[] | undefined} */ list) => list && [verb, list.map((key, n) => [n > 0 ? ', ' : ' ', drawName({ key })])]
  const isAnswered = (/** @type {Link} */ link) => link.kind === 'question' && t.result !== 'failed' // it has no record to lead to
  const started = (t.started ?? []).map(link => (isAnswered(link) ? describeLink(link, t.group) : linkButton(describeLink(link, t.group), () => follow(link, false))))
  const responded = (t.responded ?? []).map(late => `responded to ${late.to.slice(0, SHOWN_ID)} with ${late.status}`)
  const result = t.taskResult && ['result ', h('code', null, h('bdi', null, t.taskResult))]
  const lines = [result, values('read index', t.listed), values('set', t.changed), values('deleted', t.deleted), values('index', t.indexes), t.alarm && `alarm ${t.alarm}`, ...responded, ...started, t.omitted && `${t.omitted} more`].filter(Boolean)
  return lines.length > 0 ? lines.map(line => h('div', null, line)) : '–'
}

/**
 * @param {Link} link
 * @param {string} group that of the turn
 */
function describeLink(link, group) {
  const verb = { message: 'sent to ', question: 'asked ' }[link.kind]
  if (verb) return [verb, drawName(link), link.group !== group && ` in group ${link.group}`]
  return link.kind === 'task' ? ['started task ', link.name && drawName({ key: link.name })] : 'accepted the listener'
}
