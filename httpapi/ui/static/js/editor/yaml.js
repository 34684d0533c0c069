// Writes resources as the documents of a file. The node reads them: the page has no parser.

/** @typedef {{ kind: string, name: string, fields: Record<string, unknown> }} Description */

const PLAIN = /^\w[\w./-]*$/
const AMBIGUOUS = /^(true|false|null|yes|no|on|off|[\d_.-]+(e-?\d+)?|0[box].*)$/i
const UNPRINTABLE = /[\u007f-\u009f\u2028\u2029\ufeff\ufffe\uffff\p{Bidi_Control}]/gu // JSON leaves them as they are

/** @param {unknown} value */
function flow(value) {
  if (typeof value === 'string' && PLAIN.test(value) && !AMBIGUOUS.test(value)) return value
  return JSON.stringify(value).replace(UNPRINTABLE, c => '\\u' + c.charCodeAt(0).toString(16).padStart(4, '0'))
}

/**
 * @param {unknown} value
 * @returns {string[]} no lines for a value that stands beside its key
 */
function block(value) {
  if (typeof value !== 'object' || value === null) return []
  if (Array.isArray(value)) {
    return value.flatMap(item => {
      const [first = flow(item), ...rest] = block(item)
      return ['- ' + first, ...rest.map(indent)]
    })
  }

  return Object.entries(value).flatMap(([key, inner]) => {
    const lines = block(inner)
    return lines.length > 0 ? [flow(key) + ':', ...lines.map(indent)] : [`${flow(key)}: ${flow(inner)}`]
  })
}

/** @param {string} line */
const indent = line => '  ' + line

/** @param {Description[]} items */
export function toYAML(items) {
  const document = (/** @type {Description} */ { kind, fields }) => {
    const names = ['group', 'name'].filter(field => field in fields).map(field => [field, fields[field]])
    return block({ kind, ...Object.fromEntries(names), ...fields }).join('\n') + '\n'
  }
  return items.map(document).join('---\n')
}
