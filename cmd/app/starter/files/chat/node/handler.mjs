// A chat. Each room is a durable key, and what happens on its WebSockets are turns.
//
// "paceline docs listeners" explains them.
// Any client can enter any room under any name, so a real chat would check the headers of "open".
import { readFileSync } from 'node:fs'

/** @typedef {{posts?: {name: string, text: string}[], present?: Record<string, string>}} Room */
/** @typedef {{kind: string, query: string, text: string | null, listener: string, attachment: string, values: Room}} Turn */

const PAGE = readFileSync(new URL('page.html', import.meta.url), 'utf8')

/** @type {(text: string, length: number) => string} */
const shorten = (text, length) => [...text].slice(0, length).join('')

/**
 * Returns the changes to the room, and the frames that Paceline sends after their commit.
 * @param {Turn} turn
 * @returns {object}
 */
export function handle({ kind, query, text, listener, attachment, values: { posts = [], present = {} } }) {
  if (kind === 'open') { // the body is the first frame
    const name = shorten(new URLSearchParams(query).get('name') || 'guest', 40)
    present[listener] = name
    return { values: { present }, body: { posts, present }, attachment: name, publish: [{ body: { present: { [listener]: name } } }] }
  }
  if (kind === 'frame') {
    const post = { name: attachment, text: shorten(text ?? '', 280) }
    return { values: { posts: [...posts.slice(-49), post] }, publish: [{ body: { posts: [post] } }] }
  }
  if (kind === 'close') { // comes once for each opening, even if its node has died
    delete present[listener]
    return { values: { present: Object.keys(present).length ? present : null }, publish: [{ body: { present: { [listener]: null } } }] }
  }
  // Refuse an unknown message, so that it waits for a version that knows it.
  // It holds up later messages between the same two keys.
  if (kind !== 'request') {
    return { status: 400 }
  }
  return { headers: { 'Content-Type': 'text/html; charset=utf-8' }, text: PAGE }
}
