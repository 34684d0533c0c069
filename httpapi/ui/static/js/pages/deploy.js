// Deploys a container image as a new group. A group that exists gets another image on its own page.
import { ADOPT_LABEL, findsKeptData } from '../adopt.js'
import { h } from '../dom.js'
import { NAME, STRONG, flagsOf, form, nameOr, overtaken, patchOf } from '../form.js'
import { CONTAINER_PORT, IMAGE, RESOURCES, registrySecret } from '../group/edit.js'
import { variableChange, variableFields } from '../group/variables.js'
import { readAll } from '../listing.js'
import { go } from '../navigation.js'
import { get, sleep } from '../net.js'
import { createSample, hasDocker, offersSample } from '../sample.js'
import { state } from '../store.js'

/**
 * @typedef {import('../form.js').Draft} Draft
 * @typedef {import('../form.js').Field} Field
 * @typedef {import('../form.js').Form} Form
 */

const TRAFFIC = { none: 'None', public: 'HTTP from anywhere', internal: 'HTTP within the cluster', tcp: 'TCP within the cluster' }

/**
 * A link to #new leads straight to the first form.
 * @param {HTMLElement} page
 */
function openIfAsked(page) {
  if (location.hash !== '#new') return

  history.replaceState(null, '', location.pathname)
  setTimeout(() => page.querySelector('button')?.click())
}

const noDocker = () => ['No node has Docker enabled, so an image cannot start yet. Start a node with ', h('code', null, '--docker'), ' to run containers.']

export function deploy() {
  return {
    title: 'Deploy',
    after: openIfAsked,
    body: [
      h('header', { class: 'head' },
        h('div', null, h('h1', null, 'Deploy'), h('p', { class: 'none' }, 'Run a container image as a new group, on the nodes that have Docker enabled.')),
        h('div', { class: 'acts' }, offersSample() && createSample(), deployImage())),
      !hasDocker() && h('p', { key: 'docker' }, noDocker()),
      h('p', null, 'To update a group, choose “Change image” on its page. To create several groups at once, or to use other settings, write them ',
        h('a', { href: '/ui/apply?kind=group' }, 'in the editor'), '.'),
      h('p', null, 'Programs, Dockerfiles and Compose files are uploaded from a terminal, with ', h('code', null, 'paceline deploy'), ' and ', h('code', null, 'paceline apply'), '.'),
    ],
  }
}

/**
 * @param {Draft} draft
 * @returns {Field[]}
 */
const fieldsOf = draft => [
  { name: 'name', label: 'Name of the group', input: NAME },
  { ...IMAGE, style: '' },
  { name: 'traffic', label: 'Traffic', options: TRAFFIC },
  ...draft.traffic === 'public' ? [{ name: 'host', label: 'Host name', input: { placeholder: 'any host' } }] : [],
  CONTAINER_PORT,
  { name: 'minSize', label: 'Instances', input: { type: 'number', min: 0, required: true } },
  { name: 'volume', label: 'Keep the data at this path', input: { placeholder: 'no volume', pattern: '/[^:]*', title: 'An absolute path in the container' } },
  ...hasTemplate(draft.name) ? [reuse(draft.name)] : [],
  ...draft.refused && draft.refused === draft.name ? [adopt(draft.name)] : [],
  ...variableFields(draft),
  { name: 'healthCheck.path', flag: 'check-http', label: 'Path of the HTTP health check', input: { placeholder: 'none' }, rare: true },
  { name: 'temporary', label: 'Temporary paths of the image’s VOLUME, with spaces between them', input: { placeholder: 'none', pattern: ' *(/\\S* *)*', title: 'Absolute paths in the container' }, rare: true },
  registrySecret(draft.registrySecret),
  ...RESOURCES.map(field => ({ ...field, rare: true })),
]

/**
 * The group's service, and the flags that ask for it.
 * @param {Draft} draft
 */
function serviceOf({ traffic, host }) {
  const name = host?.trim().toLowerCase()
  switch (traffic) {
    case 'public': return name ? { service: { hosts: [name] }, flags: ['--host', name] } : { service: {}, flags: ['--route'] }
    case 'internal': return { service: { internal: {} }, flags: ['--internal'] }
    case 'tcp': return { service: { internal: { protocol: 'tcp' } }, flags: ['--internal=tcp'] }
    default: return { flags: [] }
  }
}

/** @param {Form} f */
function requestOf({ draft, filled, changed, condition }) {
  const name = nameOr(draft.name)
  const ofTemplate = filled.filter(f => f.flag)
  const variables = variableChange(draft, changed)
  const { service, flags } = serviceOf(draft)
  const minSize = Number(draft.minSize)
  const adopts = filled.some(f => f.name === adopt(draft.name).name)
  const query = new URLSearchParams({ reason: 'deployed from the web UI', ...adopts && { adoptData: 'true' } })

  /** @type {Record<string, any>} */
  const template = { ...patchOf(draft, ofTemplate), ...variables.patch }
  if (template.healthCheck) template.healthCheck.type = 'http'
  if (draft.volume) template.volumes = [{ name: 'data', path: draft.volume }]
  /** @type {string[]} */
  const temporaryPaths = draft.temporary?.match(/\S+/g) ?? []
  if (temporaryPaths.length) template.container = { ...template.container, temporaryPaths }

  return {
    method: 'POST', path: `/v1/groups/${name}/deploy?${query}`, headers: condition,
    body: { template, group: { minSize, service } },
    cli: ['deploy', name, ...flagsOf(draft, ofTemplate), '--min', minSize, ...flags, ...draft.volume ? ['--volume', 'data:' + draft.volume] : [], ...variables.flags ?? [],
      ...temporaryPaths.flatMap(path => ['--temporary-path', path]), ...adopts ? ['--adopt-data'] : []],
  }
}

/** @param {string} name */
const exists = name => /** @type {{ name: string }[]} */ (state.groups).some(g => g.name === name)

/** @param {string} name */
const hasTemplate = name => !exists(name) && /** @type {{ name: string }[]} */ (readAll('/v1/templates').value ?? []).some(t => t.name === name)

/** @param {string} name */
const reuse = name => ({
  name: 'reuse.' + name, style: 'wide', input: { type: 'checkbox', required: true },
  label: `Keep the other settings of the existing template ${name}, with its variables, secrets and volumes`,
})

/** @param {string} name */
const adopt = name => ({ name: 'adopt.' + name, style: 'wide', input: { type: 'checkbox' }, label: ADOPT_LABEL })

/**
 * If-None-Match covers only the group, and a deploy builds on a template of the same name.
 * @param {Form} f
 */
async function checkTemplate({ draft }) {
  if (draft['reuse.' + draft.name] || exists(draft.name)) return

  const template = await get(`/v1/templates/${draft.name}${STRONG}`).catch(err => err.status === 404 ? null : Promise.reject(err))
  if (template) throw overtaken(`a template named ${draft.name} exists already`)
}

/** @param {Form} f */
function notes({ draft: { name, traffic, volume } }) {
  return [
    !hasDocker() && h('p', { class: 'short' }, noDocker()),
    traffic === 'none' && h('p', null, 'No requests will be routed to this group. For a web server, choose its traffic above.'),
    traffic === 'public' && h('p', null, 'Whoever reaches a node’s HTTP listener can reach this group.'),
    Boolean(volume) && h('p', null, 'A group with a volume has one instance.'),
    exists(name) && h('p', { class: 'short' }, h('a', { href: '/ui/groups/' + name }, name), ' exists already. Choose another name, or change its image on its page.'),
  ]
}

/**
 * Opens the page of a new group, once the page's node has it.
 * @param {{ group: { name: string } }} deployment
 */
async function openGroup({ group: { name } }) {
  const from = location.href
  for (let tries = 0; tries < 40 && !exists(name); tries++) await sleep(50)
  if (location.href === from) go('/ui/groups/' + name)
}

export function deployImage() {
  return form({
    route: 'deploy-group', group: true, label: 'Deploy an image', verb: 'Deploy', title: 'Deploy an image',
    values: () => ({ traffic: 'none', minSize: '1' }),
    fields: ({ draft }) => fieldsOf(draft),
    check: checkTemplate,
    says: notes,
    blocked: ({ draft }) => exists(draft.name), // its command would not create a group, but change this one
    request: requestOf,
    refused: (error, draft) => { if (findsKeptData(error)) draft.refused = draft.name },
    done: openGroup,
  })
}
