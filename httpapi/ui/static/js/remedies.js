// What an operator can do about each finding, by its code: links and buttons, or the reason why the browser cannot help.
import { act } from './act.js'
import { backUpNow } from './backups/schedules.js'
import { subjectOf } from './diagnosis.js'
import { h } from './dom.js'
import { drain } from './fleet/drain.js'
import { restart, rollBack } from './group/actions.js'
import { editLimits } from './group/edit.js'
import { state } from './store.js'

/**
 * @typedef {import('./diagnosis.js').Finding} Finding
 * @typedef {import('./group/actions.js').Group & { service?: { hosts?: string[] } }} Group
 * @typedef {(f: Finding) => object | false | undefined} Control it returns nothing if its subject is gone, or the link leads to this page
 * @typedef {{ controls: Control[], whyNot: string }} Remedy
 */

const MACHINE = 'This needs access to the machine.'
const NETWORK = 'This needs a change to the network.'
const NODES = 'This needs more nodes, or the missing ones.'
const FLAGS = 'This needs a restart of nodes with other settings.'
const DATA = 'This decides which data is kept, and needs a terminal.'
const FILES = 'This needs files from your computer, and a terminal.'
const KEY = 'The recovery key never passes through a browser.'
const PROVIDER = 'This needs access to the pool’s provider.'
const WAIT = 'This should end by itself.'
const BUG = 'This is a bug in Paceline.'

/**
 * @param {string} label
 * @param {string} href
 */
const anchor = (label, href) => href !== location.pathname + location.search && h('a', { key: label, class: 'act', href }, label)

/**
 * @param {string} label
 * @param {string} path SUBJECT stands for the finding's group, node or keyspace
 * @returns {Control}
 */
const link = (label, path) => f => anchor(label, path.replace('SUBJECT', encodeURIComponent(subjectOf(f))))

/**
 * @param {string} label
 * @param {string} kind as `apply` names it
 */
const editor = (label, kind) => link(label, `/ui/apply?kind=${kind}&name=SUBJECT`)

/** @returns {Group[]} */
const groups = () => state.groups

/**
 * @param {(g: Group) => object | false | undefined} button
 * @returns {Control}
 */
const onGroup = button => f => {
  const g = groups().find(g => g.name === subjectOf(f))
  return g && !g.deleting && button(g)
}

/**
 * The button drains a ready node, and undrains a draining one.
 * @param {string} from the state in which it is a remedy
 * @returns {Control}
 */
const drainButton = from => f => {
  /** @type {{ name: string, state: string, drain: unknown }[]} */
  const nodes = state.nodes
  const n = nodes.find(n => n.name === f.name)
  return n?.state === from && drain(n)
}

/**
 * Undrains the node that a member of a set waits for: that of its volumes, or else the only drained one.
 * @type {Control}
 */
function undrainHome(f) {
  /** @type {{ group: string, node?: string }[]} */
  const volumes = state.volumes
  /** @type {{ name: string, state: string, drain: unknown }[]} */
  const nodes = state.nodes

  const home = volumes.find(v => v.group === f.name && v.node)?.node
  const drained = nodes.filter(n => n.state === 'draining' && (!home || n.name === home))
  return drained.length === 1 && drain(drained[0])
}

/** @type {Control} */
function hostSettings(f) {
  const g = groups().find(g => g.service?.hosts?.includes(f.name))
  return g ? anchor('Certificates', `/ui/groups/${g.name}/settings`) : anchor('Certificates', '/ui/api/list-certificates')
}

/** @type {Control} */
const renew = ({ name }) => name !== '' && act({
  route: 'renew-certificate', label: 'Renew', title: `Renew the certificate of ${name}`,
  says: () => h('p', null, 'A new certificate will be requested now. Fix the cause first: a CA limits how often an order may fail.'),
  request: () => ({ method: 'POST', path: `/v1/certificates/${encodeURIComponent(name)}/renew`, cli: ['certificate', 'renew', name] }),
})

/** @type {Control} */
const resumeACME = () => act({
  route: 'configure-acme', label: 'Resume', title: 'Resume ordering certificates',
  says: () => h('p', null, 'This cluster will order certificates with the present ACME settings. Do not resume in a restore drill.'),
  request: () => ({ method: 'POST', path: '/v1/acme', body: { reissue: true }, cli: ['certificate', 'configure', '--yes'] }),
})

const drainNode = drainButton('ready')
const logs = link('Logs', '/ui/groups/SUBJECT/logs')
const failedRequests = link('Failed requests', '/ui/access-log/SUBJECT?status=5xx')
const instances = link('Instances', '/ui/groups/SUBJECT')
const rollouts = link('Rollouts', '/ui/groups/SUBJECT/rollouts')
const volumes = link('Volumes', '/ui/groups/SUBJECT/volumes')
const crons = link('Scheduled runs', '/ui/groups/SUBJECT/crons')
const nodes = link('Nodes', '/ui/nodes')
const nodeUse = link('Usage', '/ui/nodes/SUBJECT')
const nodeEvents = link('Events', '/ui/events?node=SUBJECT')
const shards = link('Shards', '/ui/keyspaces/SUBJECT')
const backups = link('Backups', '/ui/backups')
const editGroup = editor('Edit group', 'group')
const editKeyspace = editor('Edit keyspace', 'keyspace')
const editPool = editor('Edit pool', 'pool')
const editSchedule = editor('Edit schedule', 'backup-schedule')
const editACME = link('Configure ACME', '/ui/apply?kind=acme&name=cluster')
const limits = onGroup(editLimits)

/**
 * The remedy is in the UI.
 * @param {Control[]} controls
 * @returns {Remedy}
 */
const here = (...controls) => ({ controls, whyNot: '' })

/**
 * The remedy is not in the UI. The controls show more, or limit the harm.
 * @param {string} whyNot
 * @param {Control[]} controls
 * @returns {Remedy}
 */
const elsewhere = (whyNot, ...controls) => ({ controls, whyNot })

/** @type {[codes: string, remedy: Remedy][]} */
const TABLE = [
  ['no_leader quorum_at_risk single_voter stale_state', elsewhere(NODES, nodes)],
  ['frequent_elections', elsewhere(MACHINE, link('Elections', '/ui/events?type=leader'))],
  ['command_quarantined', elsewhere(BUG)],

  ['peer_port_blocked large_packets_lost instance_port_blocked udp_blocked', elsewhere(NETWORK)],
  ['node_down node_unreachable node_not_member node_removed upgrade_blocked', elsewhere(MACHINE, nodeEvents)],
  ['node_restarting', elsewhere(MACHINE, nodeEvents, drainNode)],
  ['node_flapping', elsewhere(NETWORK, drainNode)],
  ['node_state address_taken foreign_node clock_skew cluster_time_ahead port_not_open port_full port_crowded waits_full store_set_aside key_requests_failing', elsewhere(MACHINE)],
  ['changes_lost changes_in_doubt', elsewhere(MACHINE)],
  ['keys_lost value_lost', elsewhere(DATA)],
  ['replica_repaired replica_waiting replica_unchecked replica_set_aside replica_differs', elsewhere(MACHINE)],
  ['disk_low disk_full disk_slow disk_stalled value_damaged docker_disk_low log_not_applied driver_down resources_exhausted descriptor_pressure node_limit_near', elsewhere(MACHINE, drainNode)],
  ['store_damaged store_closed', elsewhere(MACHINE, nodeEvents)],
  ['store_full replica_slow erasure_overdue memory_low memory_full disk_limit_near disk_limit_reached restore_would_not_fit', elsewhere(MACHINE, link('Keyspaces', '/ui/keyspaces'))],
  ['feature_level_held feature_level_not_held no_private_node public_address no_https_listener group_unlaunchable instance_address_missing', elsewhere(FLAGS)],
  ['traffic_refused traffic_budget_low', elsewhere(FLAGS, link('Traffic', '/ui/traffic'))],
  ['logins_refused', elsewhere(NETWORK, link('Traffic', '/ui/traffic'))],
  ['all_nodes_drained', here(drainButton('draining'))],
  ['cpu_pressure memory_pressure node_slow', here(nodeUse, drainNode)],

  ['last_copy_damaged restore_unfinished', elsewhere(DATA, shards)],
  ['shards_unavailable writes_refused replicas_missing replicas_unplaced', elsewhere(NODES, shards)],
  ['replicas_catching_up', elsewhere(WAIT, shards)],
  ['quota_reached quota_low too_few_nodes', here(editKeyspace)],
  ['reshard_stuck reshard_aborted', here(link('Reshard', '/ui/keyspaces/SUBJECT'))],

  ['volume_missing detached_volume_missing dump_awaited group_held volume_mounts_differ volume_move_failed volume_copies_retired', elsewhere(DATA, volumes)],
  ['group_waits_for_node durable_keys_down', elsewhere(NODES, nodes)],
  ['member_drained', here(undrainHome, nodes)],
  ['artifact_lost', elsewhere(FILES, onGroup(rollBack))],
  ['artifact_at_risk', elsewhere(WAIT, nodes)],
  ['ports_unlisted ports_withheld', elsewhere(FILES, instances)],
  ['turns_exposed', here(onGroup(restart))],
  ['instance_user_differs', elsewhere(MACHINE, onGroup(restart))],
  ['rollout_stuck', here(link('Rollout', '/ui/groups/SUBJECT'), onGroup(rollBack))],
  ['rollout_held set_waiting', here(instances)],
  ['watch_rolled_back', here(rollouts)],
  ['watch_reported', here(rollouts, onGroup(rollBack))],
  ['secret_rolled_back', here(link('Secrets', '/ui/secrets'), onGroup(restart))],
  ['metric_missing growth_useless group_at_max group_flapping shard_limit sticky_load', here(link('Policies', '/ui/groups/SUBJECT/policies'))],
  ['node_cannot_run', elsewhere(MACHINE, instances)],
  ['link_missing caller_unlinked shard_route_broken', here(editGroup)],
  ['owners_lack_storage', here(onGroup(restart))],
  ['alarms_failing', here(link('Failing keys', '/ui/groups/SUBJECT/keys?failing=true'))],
  ['tasks_failing tasks_retrying closing_turns_failing', here(link('Failing keys', '/ui/groups/SUBJECT/keys?failing=true'))],
  ['tasks_late tasks_gave_up', here(link('Keys', '/ui/groups/SUBJECT/keys'))],
  ['key_queue_long', here(link('Keys', '/ui/groups/SUBJECT/keys'))],
  ['alarms_late', here(link('Keys', '/ui/groups/SUBJECT/keys'))],
  ['keys_paused', here(link('Paused keys', '/ui/groups/SUBJECT/keys?paused=true'))],
  ['alarms_paused', here(link('Keys', '/ui/groups/SUBJECT/keys'))],
  ['no_capacity', here(nodes, limits)],
  ['no_eligible_node instances_misplaced', here(nodes, editGroup)],
  ['instances_concentrated', here(onGroup(restart))],
  ['too_few_healthy group_degraded set_serves_twice set_flapping set_not_serving', here(instances, logs)],
  ['service_completed', here(logs, onGroup(restart))],
  ['check_waived', here(instances, logs)],
  ['crash_loop group_not_serving', here(logs, onGroup(rollBack))],
  ['out_of_memory out_of_memory_loop', here(logs, limits)],
  ['requests_failing', here(failedRequests, logs)],
  ['instance_failing instance_limit_near requests_slow', here(link('Group', '/ui/groups/SUBJECT'), logs)],
  ['owner_not_responding', here(link('Group', '/ui/groups/SUBJECT'), logs)],
  ['requests_waiting', here(link('Traffic', '/ui/traffic/SUBJECT'), limits)],
  ['requests_hanging trial_undone', here(link('Traffic', '/ui/traffic/SUBJECT'), logs)],
  ['group_in_maintenance', here(link('End maintenance', '/ui/groups/SUBJECT'))],
  ['session_cookie_shared', here(link('Group', '/ui/groups/SUBJECT'))],

  ['pool_provider_failing pool_delete_stuck pool_backing_off pool_unknown_machines', elsewhere(PROVIDER, nodes)],
  ['pool_machine_kept', elsewhere(DATA, nodes)],
  ['pool_drain_stuck', here(nodes)],
  ['pool_node_mismatch pool_at_max pool_suspended', here(editPool)],

  ['cron_failed cron_unknown cron_missed cron_skipped', here(crons)],
  ['cron_blocked cron_unparsable', elsewhere(MACHINE, crons)],

  ['backup_key_missing', elsewhere(KEY)],
  ['backup_failed backup_overdue backup_incomplete', here(backups, f => backUpNow(f.name))],
  ['backup_retention_failed backup_unverified', here(backups, editSchedule)],
  ['backup_paused', here(editSchedule)],
  ['volume_unprotected', here(backups, editGroup)],

  ['acme_not_configured', here(editACME)],
  ['acme_paused', here(resumeACME)],
  ['acme_failed acme_renewal_failed', here(editACME, resumeACME)],
  ['certificate_failed certificate_renewal_failed certificate_expiring certificate_expired', here(hostSettings, renew)],
  ['certificates_waiting', elsewhere(WAIT)],

  ['notifier_failing heartbeat_failing', here(link('Notifier', '/ui/notifiers#SUBJECT'), link('Secrets', '/ui/secrets'))],
  ['notifier_paused', here(editor('Edit notifier', 'notifier'))],
  ['token_expiring', here(link('Tokens', '/ui/tokens'))],
]

/** The remedies by finding code. */
export const remedies = new Map(TABLE.flatMap(([codes, remedy]) => codes.split(' ').map(code => /** @type {[string, Remedy]} */ ([code, remedy]))))

/**
 * Draws the controls for a finding. One with the code of a newer node has none.
 * @param {Finding} f
 */
export function remedyFor(f) {
  const { controls, whyNot } = remedies.get(f.code) ?? here()
  return { controls: controls.map(control => control(f)).filter(Boolean), whyNot }
}
