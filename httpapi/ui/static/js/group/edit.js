// The forms that change a group: its limits, scaling target, variables and image.
import { compare } from '../difference.js'
import { h } from '../dom.js'
import { STRONG, flagsOf, form, overtaken, patchOf, valuesOf } from '../form.js'
import { get, getAll } from '../net.js'
import { names } from '../words.js'
import { hasEnded, newestRollout } from './rollout.js'
import { hasVolumes, pathOf, templateOf } from './shared.js'
import { secretOptions, variableChange, variableFields, variableValues } from './variables.js'

/**
 * @typedef {import('../form.js').Field} Field
 * @typedef {import('../form.js').Form} Form
 * @typedef {{ name: string, template: string, version: number, everyNode?: boolean, service?: object }} Group
 * @typedef {{ name: string, type?: string, metric?: string, target?: number }} Policy
 */

/** @type {Field[]} */
const SIZES = [
  { name: 'minSize', flag: 'min', label: 'Minimum instances', input: { type: 'number', min: 0, required: true } },
  { name: 'maxSize', flag: 'max', label: 'Maximum instances', input: { type: 'number', min: 0, required: true } },
]

/** @type {Field[]} */
export const RESOURCES = [
  { name: 'resources.cpu', flag: 'cpu', label: 'CPU cores per instance', input: { type: 'number', min: 0, step: 'any', placeholder: 'no limit' } },
  { name: 'resources.memoryMiB', flag: 'memory', label: 'Memory per instance (MiB)', input: { type: 'number', min: 0, placeholder: 'no limit' } },
]

/** @type {Field} */
export const IMAGE = { name: 'image', flag: 'image', label: 'Image', style: 'wide', input: { required: true, placeholder: 'nginx:1.27', pattern: '\\S+', title: 'An image, without spaces' } }

/** @type {Field} */
export const CONTAINER_PORT = {
  name: 'networking.containerPort', flag: 'container-port', label: 'Port in the container', input: { type: 'number', min: 1, max: 65535, placeholder: 'the exposed one' },
}

/**
 * @param {string} [chosen]
 * @returns {Field}
 */
export const registrySecret = chosen =>
  ({ name: 'registrySecret', flag: 'registry-secret', label: 'Secret with the registry login', options: [['', 'none'], ...secretOptions(chosen)], rare: true })

/**
 * Reads a group with the template version that it runs, as its program, and the number of the template's newest version.
 * @param {Group} g
 */
const withProgram = g => async (/** @type {string} */ query) => {
  const group = await get(`/v1/groups/${g.name}${query}`)
  const [program, newest] = await Promise.all(['/versions/' + group.version, ''].map(rest => get(`/v1/templates/${group.template}${rest}${query}`)))
  return { ...group, program, newestTemplateVersion: newest.version }
}

/**
 * The group's ETag does not cover a version that somebody has saved without rolling it out, and a deploy would not have its changes.
 * @param {Form} f
 */
async function checkTemplate({ base }) {
  const { version } = await get(`/v1/templates/${base.template}${STRONG}`)
  if (version !== base.newestTemplateVersion) throw overtaken(`template ${base.template} has a new version`)
}

/**
 * The request that rolls out a change of the template.
 * @param {Form} f
 * @param {{ template: object, group?: object }} body
 * @param {string[] | null} flags
 */
function deployOf({ base, condition }, body, flags) {
  const reason = 'deployed from the web UI'
  return { method: 'POST', path: pathOf(base, 'deploy?' + new URLSearchParams({ reason })), headers: condition, body, cli: flags && ['deploy', base.name, ...flags] }
}

/**
 * The request that changes only the group. A deploy would also resume a rollout that has failed.
 * @param {Form} f
 * @param {Field[]} fields
 * @param {string} [scaleOn]
 */
function updateOf({ base, draft, condition }, fields, scaleOn) {
  return {
    method: 'PATCH', path: `/v1/groups/${base.name}${scaleOn ? '?' + new URLSearchParams({ scaleOn }) : ''}`, headers: condition, body: patchOf(draft, fields),
    cli: ['group', 'update', base.name, ...flagsOf(draft, fields), ...scaleOn ? ['--scale-on', scaleOn] : [], '--if-revision', base.revision],
  }
}

/** @param {Form} f */
function rolloutNote({ base: g }) {
  const r = /** @type {{ id: number } | null} */ (newestRollout(g))
  return h('p', null, 'This rolls out a new version, which replaces every instance.',
    r && !hasEnded(r) && ` It supersedes rollout ${r.id}.`,
    g.version !== g.newestTemplateVersion && ` It is based on v${g.version}, which the group runs, and lacks the changes of v${g.newestTemplateVersion}.`,
    hasVolumes(g) && ` ${g.name} may be unavailable in between; its volumes are kept.`)
}

/** @param {Group} g */
export function editLimits(g) {
  const isOfTemplate = (/** @type {Field} */ f) => RESOURCES.includes(f)

  return form({
    route: 'patch-group', group: g.name, label: 'Edit limits', title: `Edit limits of ${g.name}`, load: withProgram(g),
    values: base => ({ ...valuesOf(base, SIZES), ...valuesOf(base.program, RESOURCES) }),
    fields: ({ base }) => base.everyNode ? RESOURCES : [...SIZES, ...RESOURCES],
    check: async f => f.changed.some(isOfTemplate) && checkTemplate(f),
    says: f => f.changed.some(isOfTemplate) ? rolloutNote(f)
      : !f.base.everyNode && h('p', null, `The desired size is ${f.base.desired}, and changes only if it is outside the new limits.`),
    request: f => {
      if (!f.changed.some(isOfTemplate)) return updateOf(f, f.changed)

      const template = patchOf(f.draft, f.changed.filter(isOfTemplate))
      const group = patchOf(f.draft, f.changed.filter(field => !isOfTemplate(field)))
      return deployOf(f, { template, group }, flagsOf(f.draft, f.changed))
    },
  })
}

/** @param {Group} g */
export function editVariables(g) {
  const changeOf = (/** @type {Form} */ f) => variableChange(f.draft, f.changed, f.base.program)

  return form({
    route: 'deploy-group', group: g.name, label: 'Edit variables', verb: 'Deploy', title: `Edit variables of ${g.name}`, load: withProgram(g),
    values: base => variableValues(base.program),
    fields: ({ draft, base }) => variableFields(draft, base.program),
    check: checkTemplate,
    says: f => [rolloutNote(f), h('p', { class: 'none' }, 'Operators can read these values. Keep passwords in secrets.')],
    blocked: f => changeOf(f).obstacle,
    request: f => deployOf(f, { template: changeOf(f).patch }, changeOf(f).flags),
  })
}

/**
 * The cluster pins a tag to its digest. Left in the field, that would overrule a new tag.
 * @param {string} image
 */
export const withoutPin = (image = '') => image.replace(/(:[^/@:]+)@sha256:[0-9a-f]+$/, '$1')

/**
 * Offers another image; false unless the group runs containers.
 * @param {Group} g
 */
export function editImage(g) {
  const fields = (/** @type {string | undefined} */ chosen) => [IMAGE, { ...CONTAINER_PORT, rare: true }, registrySecret(chosen)]

  return templateOf(g).value?.driver === 'docker' && form({
    route: 'deploy-group', group: g.name, label: 'Change image', verb: 'Deploy', title: `Change image of ${g.name}`, load: withProgram(g),
    values: ({ program }) => ({ ...valuesOf(program, fields('')), image: withoutPin(program.image) }),
    fields: ({ draft }) => fields(draft.registrySecret),
    check: checkTemplate,
    says: f => [
      f.changed.length > 0 ? rolloutNote(f) : h('p', null, 'With the same tag, a new version is rolled out only if the tag now names another image.'),
      f.base.program.registrySecret && h('p', { class: 'none' }, `An image from another registry does not get the login in ${f.base.program.registrySecret}.`),
    ],
    blocked: () => false,
    request: f => {
      const sent = f.changed.length > 0 ? f.changed : [IMAGE]
      return deployOf(f, { template: patchOf(f.draft, sent) }, flagsOf(f.draft, sent))
    },
  })
}

const DEFAULT_POLICIES = ['load', 'pattern'] // those that scaleOn writes
const METRICS = { requests: 'Requests per second', inflight: 'Requests in flight', cpu: 'CPU (%)', memory: 'Memory (%)' }

/**
 * Makes a group scale on one metric, as --scale-on does.
 * @param {Group} g
 */
export function editTarget(g) {
  const load = async (/** @type {string} */ query) => {
    const [group, policies] = await Promise.all([get(`/v1/groups/${g.name}${query}`), getAll(pathOf(g, 'policies' + query))])
    return { ...group, policies: Object.fromEntries(policies.map((/** @type {Policy} */ p) => [p.name, p])) }
  }

  // The group's ETag does not cover its policies.
  const check = async (/** @type {Form} */ { base }) => {
    const { policies } = await load(STRONG)
    const isSame = DEFAULT_POLICIES.every(name => compare(base.policies[name], policies[name], 'policies.' + name).length === 0)
    if (!isSame) throw overtaken(`the policies of ${g.name} have changed`)
  }

  return !g.everyNode && form({
    route: 'patch-group', group: g.name, label: 'Set scaling target', title: `Set scaling target of ${g.name}`, load, check,
    values: base => {
      const { metric = base.service ? 'requests' : 'cpu', target = '' } = base.policies.load ?? {}
      return { ...valuesOf(base, SIZES), metric, target: String(target) }
    },
    fields: ({ draft }) => [
      { name: 'metric', label: 'Scale on', options: { [draft.metric]: draft.metric, ...METRICS } },
      { name: 'target', label: 'Target per instance', input: { type: 'number', min: 0, step: 'any', required: true } },
      ...SIZES,
    ],
    says: targetNote,
    blocked: ({ draft, changed }) => {
      if (changed.length === 0) return 'No changes yet.'
      return Number(draft.maxSize) <= Number(draft.minSize) && 'To scale, the maximum must be above the minimum.'
    },
    request: f => {
      const isRetargeted = f.changed.some(field => !SIZES.includes(field))
      return updateOf(f, f.changed.filter(field => SIZES.includes(field)), isRetargeted ? `${f.draft.metric}=${Number(f.draft.target)}` : '')
    },
  })
}

/** @param {Form} f */
function targetNote({ base, draft }) {
  const others = Object.keys(base.policies).filter(name => !DEFAULT_POLICIES.includes(name))
  const replaced = DEFAULT_POLICIES.filter(name => base.policies[name] && base.policies[name].metric !== draft.metric)
  const { enabled, mode = 'on' } = base.policies.load ?? {}
  const isIdle = !replaced.includes('load') && (enabled === false || mode !== 'on')

  return [
    h('p', null, 'The target is what one instance can handle. The policy load follows the metric, and the policy pattern forecasts it.',
      others.length > 0 && ` Other policies keep their own targets, and still apply: ${names(others)}.`),
    isIdle && h('p', { class: 'short' }, 'The policy load does not scale the group until you enable it under Policies.'),
    replaced.length > 0 && h('p', { class: 'short' }, `Another metric resets the other settings of ${names(replaced)}.`),
  ]
}
