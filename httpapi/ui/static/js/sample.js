// The first click on a cluster without Docker: built-in sample servers with a policy, a shard map and sticky sessions.
import { act } from './act.js'
import { isUnsure } from './bar.js'
import { h } from './dom.js'
import { tally, unreachable } from './judge.js'
import { draw } from './navigation.js'
import { send, sleep } from './net.js'
import { state } from './store.js'
import { sentence } from './words.js'

export const NAME = 'sample'
export const HOST = 'sample.localhost'
const USERS = ['anna', 'ben', 'cleo']
const SIZE = 3

// Its own host keeps it out of the way of other groups. The sample server needs no time to release a shard.
const DEFINITIONS = `kind: template
name: ${NAME}
command: "@sample"
resources: {cpu: 0.1, memoryMiB: 64}
healthCheck: {type: http, path: /healthz}
---
kind: group
name: ${NAME}
template: ${NAME}
minSize: ${SIZE}
maxSize: 6
service: {hosts: [${HOST}], stickiness: {strategy: sticky}}
---
kind: policy
group: ${NAME}
name: requests
type: target
metric: requests
target: 20
---
kind: keyspace
name: ${NAME}
owners: ${NAME}
shards: 16
releaseTimeout: 1s
`

export const hasDocker = () => /** @type {{ drivers?: string[] }[]} */ (state.nodes).some(n => n.drivers?.includes('docker'))

const sampleGroup = () => /** @type {{ name: string }[]} */ (state.groups).find(g => g.name === NAME)

/** Whether something is wrong, or may be. No sample is offered then, because it would look like the remedy. */
export const isOutage = () => state.problems.length > 0 || unreachable(state).size > 0 || isUnsure()

/** Whether the sample can be tried: no node can run an image, the name is free, and nothing is wrong. */
export const offersSample = () => !hasDocker() && !sampleGroup() && !isOutage()

/**
 * A link to the form that suits the cluster.
 * @param {object} [props]
 */
export function deployLink(props) {
  if (offersSample() && state.groups.length === 0) return h('a', { ...props, href: '/ui/deploy#new' }, 'Create a sample group')
  if (hasDocker()) return h('a', { ...props, href: '/ui/deploy#new' }, 'Deploy an image')
  return h('a', { ...props, href: '/ui/deploy' }, 'Deploy a program')
}

export function createSample() {
  return act({
    route: 'apply', group: NAME, label: 'Create a sample group', verb: 'Create', title: 'Create a sample group',
    begin: () => {
      const sessions = { status: 'The sessions will be added when the instances are healthy…' }
      return { shows: () => result(sessions.status), done: () => addSessions().then(status => { sessions.status = status }).then(draw) }
    },
    says: description,
    request: () => ({ method: 'POST', path: '/v1/apply', body: { items: [], text: DEFINITIONS }, piped: DEFINITIONS, cli: ['apply', '-f', '-'] }),
    send: applyIfNew,
  })
}

const description = () => [
  h('p', null, 'No node has Docker, so this group runs the built-in sample server. It creates:'),
  h('ul', null,
    h('li', null, `the template and the group ${NAME}, with ${SIZE} to 6 instances`),
    h('li', null, 'a policy that aims at 20 requests per second for each instance'),
    h('li', null, `the keyspace ${NAME}, whose 16 shards the instances own`),
    h('li', null, `${USERS.length} sticky sessions`)),
  h('p', null, 'Whoever reaches a node’s HTTP listener can reach the group, under the host name ', h('code', null, HOST), '.'),
]

/**
 * An apply replaces what exists. So it is sent with the hash of a plan that only creates, which a retry keeps.
 * @param {{ method: string, path: string, body: object, key: string, plan?: Promise<string> }} request
 */
async function applyIfNew(request) {
  request.plan ??= planOfNew(request.body)
  return send(request.method, request.path, { ...request.body, plan: await request.plan }, { 'Idempotency-Key': request.key })
}

/** @param {object} body */
async function planOfNew(body) {
  /** @type {{ items: { kind: string, name: string, result: string }[], hash: string }} */
  const plan = await send('POST', '/v1/plan', body, {}).catch(err => {
    throw Object.assign(err, { status: err.status < 500 ? err.status : 503 }) // a plan changes nothing
  })

  const taken = plan.items.find(item => item.result !== 'created')
  if (taken) throw Object.assign(new Error(`a ${taken.kind} named ${taken.name} exists already`), { status: 409 })
  return plan.hash
}

/** Routes the sample's sessions once they can be spread over all instances, and returns the outcome as a sentence. */
async function addSessions() {
  const isHealthy = () => Boolean(sampleGroup()) && tally(sampleGroup(), state).healthy >= SIZE
  for (let tries = 0; tries < 240 && !isHealthy(); tries++) await sleep(250)

  try {
    for (const user of USERS) await send('POST', `/v1/groups/${NAME}/sessions/${user}/route`, undefined, {})
  } catch (err) {
    return `The sessions could not be added. ${sentence(/** @type {Error} */ (err).message)}`
  }
  return `The sessions ${USERS.join(', ')} have their instances.`
}

/** @param {string} sessions */
const result = sessions => [
  h('p', null, 'The ', h('a', { href: '/ui/groups/' + NAME }, 'group'), ' and its ', h('a', { href: '/ui/keyspaces/' + NAME }, 'shard map'), ' were created. ', sessions),
  h('p', null, 'Choose “Send traffic” on the overview to see its policy act.'),
  h('p', null, 'To remove them: ', h('code', null, `paceline keyspace delete ${NAME}`), ', then the group and the template.'),
]
