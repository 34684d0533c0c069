// The fields of a template's variables: one row for each that exists, and always one empty row for a new one.
import { readAll } from '../listing.js'

/**
 * @typedef {import('../form.js').Draft} Draft
 * @typedef {import('../form.js').Field} Field
 * @typedef {{ environment?: Record<string, string | null>, secrets?: Record<string, { secret: string, as?: string }>, expand?: string[] }} Template
 */

/**
 * The names of the secrets, as the options of a field.
 * @param {string} [chosen] is offered even while the list is not known
 * @returns {[string, string][]}
 */
export function secretOptions(chosen) {
  /** @type {{ name: string }[]} */
  const secrets = readAll('/v1/secrets').value ?? []
  return [...new Set([...secrets.map(s => s.name), chosen ?? ''])].filter(Boolean).map(name => [name, name])
}

/**
 * The texts of a template's variables. Secrets that are given as files are none.
 * @param {Template} template
 * @returns {Draft}
 */
export function variableValues({ environment = {}, secrets = {} }) {
  return Object.fromEntries([
    ...Object.entries(environment).map(([name, value]) => ['environment.' + name, value ?? '']),
    ...Object.entries(secrets).filter(([, use]) => use.as !== 'file').map(([name, use]) => ['secrets.' + name, use.secret]),
  ])
}

/** @param {string} key such as "environment.MODE" */
const nameIn = key => key.slice(key.indexOf('.') + 1)

/** @param {Draft} draft */
const existing = draft => Object.keys(draft).filter(key => /^(environment|secrets)\./.test(key)).sort((a, b) => nameIn(a).localeCompare(nameIn(b)))

/**
 * The new rows, of which the last is empty.
 * @param {Draft} draft
 */
function newRows(draft) {
  const used = Object.keys(draft).filter(key => key.startsWith('new.') && draft[key]).map(key => Number(key.split('.')[1]))
  return Array.from({ length: Math.max(-1, ...used) + 2 }, (_, n) => {
    const key = `new.${n}.`
    return { key, name: draft[key + 'name'], secret: draft[key + 'secret'], value: draft[key + 'value'] ?? '' }
  })
}

/**
 * @param {Draft} draft
 * @param {Template} template
 * @returns {Field[]}
 */
export function variableFields(draft, { expand = [] } = {}) {
  const old = existing(draft).flatMap(key => {
    const name = nameIn(key)
    const isSecret = key.startsWith('secrets.')
    const disabled = Boolean(draft['remove.' + name])
    return [
      isSecret ? { name: key, label: `${name}, from the secret`, style: 'value', options: secretOptions(draft[key]), input: { disabled } }
        : { name: key, label: name + (expand.includes(name) ? ', in which ${NAME} is another variable' : ''), style: 'value', input: { rows: 1, disabled } },
      { name: 'remove.' + name, label: 'Remove', input: { type: 'checkbox', 'aria-label': 'Remove ' + name } },
    ]
  })

  const added = newRows(draft).flatMap(({ key, name, secret, value }) => {
    /** @type {[string, string][]} */
    const options = [['', 'none'], ...secretOptions(secret)]
    return [
      { name: key + 'name', label: 'New variable', input: { placeholder: 'NAME', pattern: '[^=\\s]+', title: 'A name without spaces or =', required: Boolean(secret || value) } },
      { name: key + 'value', label: 'Value', input: { rows: 1, disabled: Boolean(secret), 'aria-label': `Value of ${name || 'the new variable'}` } },
      { name: key + 'secret', label: 'Or from a secret', options },
    ]
  })

  return [...old, ...added].map(field => ({ ...field, isVariable: true }))
}

/**
 * The variables that a form sets or removes. A new row replaces a variable of its name.
 * @param {Draft} draft
 * @param {Field[]} changed
 */
function wantedOf(draft, changed) {
  /** @type {Map<string, { value?: string, secret?: string }>} */
  const wanted = new Map()
  for (const key of existing(draft)) {
    const name = nameIn(key)
    if (draft['remove.' + name]) wanted.set(name, {})
    else if (changed.some(f => f.name === key)) wanted.set(name, key.startsWith('secrets.') ? { secret: draft[key] } : { value: draft[key] })
  }
  for (const { name, secret, value } of newRows(draft)) {
    if (name) wanted.set(name, secret ? { secret } : { value })
  }
  return wanted
}

/**
 * What a form changes of the variables: as a merge patch of the template, as flags unless none can say it, and why it cannot be sent.
 * @param {Draft} draft
 * @param {Field[]} changed
 * @param {Template} template
 */
export function variableChange(draft, changed, template = {}) {
  const wanted = wantedOf(draft, changed)
  const expand = template.expand ?? []
  const environment = new Map()
  const secrets = new Map()
  const flags = []
  let hasFlags = true

  for (const [name, { value, secret }] of wanted) {
    const wasPlain = Object.hasOwn(template.environment ?? {}, name)
    const wasSecret = Object.hasOwn(template.secrets ?? {}, name)
    const isPlain = value !== undefined
    if (isPlain || wasPlain) environment.set(name, value ?? null)
    if (secret || wasSecret) secrets.set(name, secret ? { secret } : null)

    if (isPlain) flags.push('--env', `${name}=${value}`, ...expand.includes(name) ? ['--expand', name] : [])
    if (secret) flags.push('--secret', `${name}=${secret}`)
    if (!isPlain && (wasPlain || !secret)) flags.push('--unset-env', name)
    if (isPlain && wasSecret) hasFlags = false
  }

  /** @type {Record<string, unknown>} */
  const patch = {}
  if (environment.size > 0) patch.environment = Object.fromEntries(environment)
  if (secrets.size > 0) patch.secrets = Object.fromEntries(secrets)
  const stillExpanded = expand.filter(name => environment.get(name) !== null)
  if (stillExpanded.length < expand.length) patch.expand = stillExpanded

  const file = [...wanted.keys()].find(name => template.secrets?.[name]?.as === 'file')
  const obstacle = file ? `${file} is the name of a secret file.` : wanted.size === 0 && 'No changes yet.'
  return { patch, flags: hasFlags ? flags : null, obstacle }
}
