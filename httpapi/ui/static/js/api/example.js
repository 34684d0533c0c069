// The body of a request on the API page: the document's example, until the user edits it.
import { h } from '../dom.js'
import { onForget } from '../store.js'

/**
 * @typedef {{ example?: unknown, 'x-paceline-example-file'?: string }} Content
 * @typedef {{ operationId: string, requestBody?: { content: Record<string, Content> } }} Operation
 * @typedef {{ type: string, text?: string, file?: string }} Body
 */

const MAX_ROWS = 16

/**
 * The edited bodies by operation. They may hold secrets, so they are not in the address.
 * @type {Map<string, string>}
 */
const edited = new Map()
onForget(() => edited.clear())

/**
 * Returns the text of the body, or the name of its file; null if the operation takes none.
 * @param {Operation} op
 * @returns {Body | null}
 */
export function bodyOf(op) {
  if (!op.requestBody) return null

  const [type, content] = Object.entries(op.requestBody.content)[0]
  const file = content['x-paceline-example-file']
  if (file) return { type, file }

  const example = type.endsWith('json') ? JSON.stringify(content.example ?? {}, null, 2) : String(content.example ?? '')
  return { type, text: edited.get(op.operationId) ?? example }
}

/**
 * The field in which a body is edited; false unless that is text.
 * @param {Operation} op
 * @param {() => void} draw
 */
export function bodyField(op, draw) {
  const body = bodyOf(op)
  if (body?.text === undefined) return false

  /** @param {{ target: HTMLTextAreaElement }} event */
  const oninput = event => {
    edited.set(op.operationId, event.target.value)
    draw()
  }
  const rows = Math.min(body.text.split('\n').length, MAX_ROWS)
  return h('label', { key: 'body', class: 'field body' },
    h('span', null, h('code', null, 'body'), ' ', h('small', null, body.type)),
    h('textarea', { name: 'body', 'aria-label': 'Request body', rows, spellcheck: 'false', value: body.text, oninput }))
}
