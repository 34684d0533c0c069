// Schemas as trees. Only open branches are drawn, so a schema may contain itself.
import { h } from '../dom.js'

const unfolded = new Map() // branches that the user has opened or closed

/** What a reference leads to, with the fields that stand beside the reference. */
export const resolve = (doc, part) => part.$ref ? { ...part.$ref.split('/').slice(1).reduce((at, name) => at[name], doc), ...part } : part

const element = schema => schema.items || (typeof schema.additionalProperties === 'object' && schema.additionalProperties)
const innermost = (doc, schema) => element(schema) ? innermost(doc, element(schema)) : resolve(doc, schema)

/** A type in words, such as "list of Group". */
export function typeName(schema) {
  if (schema.$ref) return schema.$ref.split('/').pop()
  if (element(schema)) return `${schema.items ? 'list' : 'map'} of ${typeName(element(schema))}`
  if (schema.enum) return schema.enum.map(v => JSON.stringify(v)).join(' | ')
  const type = schema.type === 'string' && schema.format || [schema.type ?? 'any'].flat().join(' or ')
  return schema.examples ? `${type}, e.g. ${schema.examples[0]}` : type
}

/** The bounds and the default of a field in words, each after a comma. */
function limits({ minimum, maximum, maxLength, maxItems, maxProperties, default: usual }) {
  const length = maxLength ?? maxItems ?? maxProperties
  return [
    maximum !== undefined && `, ${minimum === undefined ? 'up' : minimum} to ${maximum}`,
    length && `, at most ${length} ${maxLength ? 'bytes' : 'entries'}`,
    usual !== undefined && `, default ${JSON.stringify(usual)}`,
  ]
}

/** A body in each of its media types. One that is sent leaves out the fields that only nodes write. */
export const content = (doc, types = {}, at) => h('ul', { class: 'schema' }, Object.entries(types).map(([type, c]) => field(doc, type, c.schema ?? {}, at)))

function field(doc, name, schema, at) {
  const { properties, required = [] } = innermost(doc, schema), id = `${at.id}/${name}`
  const about = resolve(doc, schema).description
  const head = [h('code', null, name), ' ', h('small', null, typeName(schema), at.sent && limits(schema), at.required && at.sent && ', required')]
  if (!properties) return h('li', { key: name }, head, about && h('p', null, about))
  const open = unfolded.get(id) ?? at.open
  const onclick = e => { e.preventDefault(); unfolded.set(id, !open); at.draw() }
  return h('li', { key: name }, h('details', { open }, h('summary', { onclick }, head, about && h('p', null, about)),
    open && h('ul', null, Object.entries(properties).filter(([, s]) => !(at.sent && s.readOnly))
      .map(([child, s]) => field(doc, child, s, { ...at, id, open: false, required: required.includes(child) })))))
}
