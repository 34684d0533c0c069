package diagnosis

import (
	"slices"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// Rule finds one kind of fault.
type Rule struct {
	// Code is public, and never changes.
	Code     string
	Severity string
	Kind     string
	check    func(*diagnosis)
}

const (
	problem = client.SeverityProblem
	warning = client.SeverityWarning
)

// rules lists all rules. Findings of one kind are reported in this order.
var rules = []Rule{
	{"no_leader", problem, client.ProblemNoLeader, noLeader},
	{"quorum_at_risk", problem, client.ProblemQuorum, quorumAtRisk},
	{"single_voter", warning, client.ProblemQuorum, singleVoter},
	{"frequent_elections", warning, client.ProblemQuorum, frequentElections},
	{"node_state", problem, client.ProblemState, nodeState},
	{"command_quarantined", problem, client.ProblemQuarantined, commandQuarantined},
	{"stale_state", problem, client.ProblemOldAnswer, staleState},

	{changesLost, problem, client.ProblemNode, changesGivenUp},
	{changesInDoubt, warning, client.ProblemNode, changesGivenUp},
	{string(PeerPortBlocked), problem, client.ProblemNode, linkBroken},
	{string(LargePacketsLost), problem, client.ProblemNode, linkBroken},
	{string(InstancePortBlocked), problem, client.ProblemNode, linkBroken},
	{"node_down", problem, client.ProblemNode, nodeDown},
	{"node_unreachable", problem, client.ProblemNode, nodeUnreachable},
	{nodeRestarting, warning, client.ProblemNode, nodeKeepsRestarting},
	{nodeFlapping, warning, client.ProblemNode, nodeKeepsDroppingOut},
	{udpBlocked, warning, client.ProblemNode, udpIsBlocked},
	{"node_not_member", warning, client.ProblemNode, nodeNotMember},
	{"node_removed", warning, client.ProblemNode, nodeRemoved},
	{"address_taken", warning, client.ProblemNode, addressTaken},
	{"foreign_node", warning, client.ProblemNode, foreignNode},
	{"upgrade_blocked", warning, client.ProblemNode, upgradeBlocked},
	{"feature_level_held", warning, client.ProblemQuorum, featureLevelHeld},
	{"feature_level_not_held", warning, client.ProblemNode, featureLevelNotHeld},
	{"all_nodes_drained", problem, client.ProblemNode, allNodesDrained},
	{string(fsm.ConditionResourcesExhausted), problem, client.ProblemNode, nodeCondition},
	{string(fsm.ConditionDiskFull), problem, client.ProblemNode, nodeCondition},
	{string(fsm.ConditionDiskStalled), problem, client.ProblemNode, nodeCondition},
	{diskSlow, warning, client.ProblemNode, diskIsSlow},
	{string(fsm.ConditionDiskLow), warning, client.ProblemNode, nodeCondition},
	{string(fsm.ConditionLogNotApplied), problem, client.ProblemNode, nodeCondition},
	{string(fsm.ConditionStoreDamaged), problem, client.ProblemNode, nodeCondition},
	{string(fsm.ConditionStoreClosed), problem, client.ProblemNode, nodeCondition},
	{string(fsm.ConditionMemoryFull), problem, client.ProblemNode, nodeCondition},
	{string(fsm.ConditionMemoryLow), warning, client.ProblemNode, nodeCondition},
	{string(fsm.ConditionStoreFull), problem, client.ProblemNode, nodeCondition},
	{string(fsm.ConditionStoreSetAside), warning, client.ProblemNode, nodeCondition},
	{string(fsm.ConditionReplicaWaiting), problem, client.ProblemNode, nodeCondition},
	{string(fsm.ConditionReplicaDiffers), problem, client.ProblemNode, nodeCondition},
	{string(fsm.ConditionReplicaSetAside), warning, client.ProblemNode, nodeCondition},
	{string(fsm.ConditionReplicaUnchecked), warning, client.ProblemNode, nodeCondition},
	{string(fsm.ConditionReplicaRepaired), warning, client.ProblemNode, nodeCondition},
	{string(fsm.ConditionDriverDown), problem, client.ProblemNode, nodeCondition},
	{string(fsm.ConditionPortNotOpen), problem, client.ProblemNode, nodeCondition},
	{"instance_address_missing", warning, client.ProblemNode, instanceAddressMissing},
	{trafficRefused, problem, client.ProblemNode, trafficShed},
	{trafficBudgetLow, warning, client.ProblemNode, trafficShed},
	{"logins_refused", warning, client.ProblemNode, loginsRefused},
	{portFull, problem, client.ProblemNode, portsAtLimit},
	{portCrowded, warning, client.ProblemNode, portsAtLimit},
	{"waits_full", problem, client.ProblemNode, waitsFull},
	{cpuPressure, warning, client.ProblemNode, nodePressure},
	{memoryPressure, warning, client.ProblemNode, nodePressure},
	{descriptorPressure, warning, client.ProblemNode, nodePressure},
	{dockerDiskLow, warning, client.ProblemNode, nodePressure},
	{"clock_skew", warning, client.ProblemNode, clockSkew},

	{"last_copy_damaged", problem, client.ProblemKeyspace, lastCopyDamaged},
	{"shards_unavailable", problem, client.ProblemKeyspace, shardsUnavailable},
	{"writes_refused", problem, client.ProblemKeyspace, writesRefused},
	{"key_requests_failing", problem, client.ProblemNode, keyRequestsFailing},
	{"replicas_missing", problem, client.ProblemKeyspace, replicasMissing},
	{"replicas_unplaced", problem, client.ProblemKeyspace, replicasUnplaced},
	{"quota_reached", problem, client.ProblemKeyspace, quotaReached},
	{"quota_low", warning, client.ProblemKeyspace, quotaLow},
	{"replicas_catching_up", warning, client.ProblemKeyspace, replicasCatchingUp},
	{"reshard_stuck", warning, client.ProblemKeyspace, reshardStuck},
	{"reshard_aborted", warning, client.ProblemKeyspace, reshardAborted},
	{"restore_unfinished", warning, client.ProblemKeyspace, restoreUnfinished},
	{"too_few_nodes", warning, client.ProblemKeyspace, tooFewNodes},

	{"volume_missing", problem, client.ProblemGroup, volumeMissing},
	{"group_waits_for_node", problem, client.ProblemGroup, groupWaitsForNode},
	{"member_drained", warning, client.ProblemGroup, memberDrained},
	{"dump_awaited", problem, client.ProblemGroup, dumpAwaited},
	{"group_held", problem, client.ProblemGroup, groupHeld},
	{"volume_mounts_differ", problem, client.ProblemGroup, volumeMountsDiffer},
	{"artifact_lost", problem, client.ProblemGroup, artifactLost},
	{"group_unlaunchable", problem, client.ProblemGroup, groupUnlaunchable},
	{nodeCannotRun, warning, client.ProblemGroup, nodesCannotRun},
	{"rollout_stuck", problem, client.ProblemGroup, rolloutStuck},
	{"rollout_held", warning, client.ProblemGroup, rolloutHeld},
	{"set_waiting", warning, client.ProblemGroup, setWaiting},
	{"secret_rolled_back", problem, client.ProblemGroup, secretRolledBack},
	{"metric_missing", problem, client.ProblemGroup, metricMissing},
	{"link_missing", problem, client.ProblemGroup, linkMissing},
	{"shard_route_broken", problem, client.ProblemGroup, shardRouteBroken},
	{"owners_lack_storage", problem, client.ProblemGroup, ownersLackStorage},
	{"alarms_failing", problem, client.ProblemGroup, alarmsFailing},
	{"alarms_late", warning, client.ProblemGroup, alarmsLate},
	{"alarms_paused", warning, client.ProblemGroup, alarmsPaused},
	{"no_private_node", problem, client.ProblemGroup, noPrivateNode},
	{"no_capacity", problem, client.ProblemGroup, noCapacity},
	{"no_eligible_node", warning, client.ProblemGroup, noEligibleNode},
	{"instances_misplaced", warning, client.ProblemGroup, instancesMisplaced},
	{"too_few_healthy", problem, client.ProblemGroup, tooFewHealthy},
	{"set_serves_twice", problem, client.ProblemGroup, setServesTwice},
	{"set_flapping", problem, client.ProblemGroup, setFlapping},
	{"set_not_serving", problem, client.ProblemGroup, setNotServing},
	{groupNotServing, problem, client.ProblemGroup, groupsNotServing},
	{"requests_failing", problem, client.ProblemGroup, requestsFailing},
	{"instance_failing", warning, client.ProblemGroup, instanceFailing},
	{"requests_waiting", problem, client.ProblemGroup, requestsWaiting},
	{"trial_undone", warning, client.ProblemGroup, trialUndone},
	{"growth_useless", warning, client.ProblemGroup, growthUseless},
	{"group_at_max", warning, client.ProblemGroup, groupAtMax},
	{"shard_limit", warning, client.ProblemGroup, shardLimit},
	{"requests_hanging", warning, client.ProblemGroup, requestsHanging},
	{"out_of_memory_loop", problem, client.ProblemGroup, outOfMemoryLoop},
	{"crash_loop", problem, client.ProblemGroup, crashLoop},
	{"out_of_memory", warning, client.ProblemGroup, outOfMemory},
	{"watch_rolled_back", warning, client.ProblemGroup, watchRolledBack},
	{"watch_reported", warning, client.ProblemGroup, watchReported},
	{"group_degraded", warning, client.ProblemGroup, groupDegraded},
	{"service_completed", warning, client.ProblemGroup, serviceCompleted},
	{"check_waived", warning, client.ProblemGroup, checkWaived},
	{"instances_concentrated", warning, client.ProblemGroup, instancesConcentrated},
	{"ports_unlisted", warning, client.ProblemGroup, portsUnlisted},
	{"ports_withheld", warning, client.ProblemGroup, portsWithheld},
	{"instance_user_differs", warning, client.ProblemGroup, instanceUserDiffers},
	{"group_in_maintenance", warning, client.ProblemGroup, groupInMaintenance},
	{"session_cookie_shared", warning, client.ProblemGroup, sessionCookieShared},

	{"pool_provider_failing", problem, client.ProblemPool, poolProviderFailing},
	{"pool_node_mismatch", problem, client.ProblemPool, poolNodeMismatch},
	{"pool_delete_stuck", problem, client.ProblemPool, poolDeleteStuck},
	{"pool_drain_stuck", warning, client.ProblemPool, poolDrainStuck},
	{"pool_backing_off", warning, client.ProblemPool, poolBackingOff},
	{"pool_at_max", warning, client.ProblemPool, poolAtMax},
	{"pool_machine_kept", warning, client.ProblemPool, poolMachineKept},
	{"pool_unknown_machines", warning, client.ProblemPool, poolUnknownMachines},
	{"pool_suspended", warning, client.ProblemPool, poolSuspended},

	{"cron_blocked", problem, client.ProblemCron, cronBlocked},
	{"cron_unparsable", problem, client.ProblemCron, cronUnparsable},
	{"cron_failed", problem, client.ProblemCron, cronFailed},
	{"cron_unknown", problem, client.ProblemCron, cronUnknown},
	{"cron_missed", problem, client.ProblemCron, cronMissed},
	{"cron_skipped", warning, client.ProblemCron, cronSkipped},

	{"volume_move_failed", warning, client.ProblemVolume, volumeMoveFailed},
	{"detached_volume_missing", warning, client.ProblemVolume, detachedVolumeMissing},
	{"volume_copies_retired", warning, client.ProblemVolume, volumeCopiesRetired},
	{"volume_unprotected", warning, client.ProblemVolume, volumeUnprotected},

	{"backup_key_missing", problem, client.ProblemBackup, backupKeyMissing},
	{"backup_failed", problem, client.ProblemBackup, backupFailed},
	{"backup_overdue", problem, client.ProblemBackup, backupOverdue},
	{"backup_incomplete", problem, client.ProblemBackup, backupIncomplete},
	{"backup_retention_failed", warning, client.ProblemBackup, backupRetentionFailed},
	{"backup_unverified", warning, client.ProblemBackup, backupUnverified},
	{"backup_paused", warning, client.ProblemBackup, backupPaused},

	{"no_https_listener", problem, client.ProblemCertificate, noHTTPSListener},
	{"acme_not_configured", problem, client.ProblemCertificate, acmeNotConfigured},
	{"acme_paused", problem, client.ProblemCertificate, acmePaused},
	{"acme_failed", problem, client.ProblemCertificate, acmeFailed},
	{"acme_renewal_failed", warning, client.ProblemCertificate, acmeRenewalFailed},
	{"certificate_expired", problem, client.ProblemCertificate, certificateExpired},
	{"certificate_failed", problem, client.ProblemCertificate, certificateFailed},
	{"certificate_expiring", warning, client.ProblemCertificate, certificateExpiring},
	{"certificate_renewal_failed", warning, client.ProblemCertificate, certificateRenewalFailed},
	{"certificates_waiting", warning, client.ProblemCertificate, certificatesWaiting},

	{fsm.CodeNotifierFailing, warning, client.ProblemNotifier, notifierFailing},
	{"heartbeat_failing", warning, client.ProblemNotifier, heartbeatFailing},
	{"notifier_paused", warning, client.ProblemNotifier, notifierPaused},

	{"token_expiring", warning, client.ProblemToken, tokenExpiring},
}

// Rules returns all rules.
func Rules() []Rule { return slices.Clone(rules) }
