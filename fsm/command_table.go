package fsm

import (
	"github.com/pacelinehq/paceline/fsm/affinity"
	"github.com/pacelinehq/paceline/fsm/internal/table"
)

// commands is the whole vocabulary of the log, with that of the kinds. A command that is not here can
// not be proposed. Entries are never removed or renamed while a log or
// snapshot of a supported version may hold them. Those that people ask for are in
// the audit trail.
var commands = append(commandsOfKinds(), []commandEntry{
	entry[InitCluster](),
	entry[RaiseLevel](),
	entry[NameCluster]().audited(always),
	entry[RecordLeader](),
	entry[RecordClockOffset](),

	entry[RegisterNode](),
	entry[DrainNode]().audited(always),
	entry[NodeDown](),
	entry[EndRetention](),
	entry[RecordConditions](),
	entry[NodeStopping](),
	entry[BeginRemoval](),
	entry[RemoveNode]().audited(always),

	entry[CloseCluster]().audited(always),
	entry[AdmitMember]().audited(always),
	entry[RenewClusterKey]().audited(always),
	entry[UpdateKeyChain]().audited(always),
	entry[CreateInvitation]().audited(always),
	entry[UseInvitation]().audited(always),
	entry[DeleteInvitation]().audited(always),
	entry[CreateToken]().audited(always),
	entry[DeleteToken]().audited(always),

	entry[PutArtifact]().audited(always),
	entry[DeleteArtifact]().audited(always),
	entry[ReportArtifacts](),
	entry[SweepArtifacts](),

	entry[RemoveGroup](),
	entry[SetDesired]().audited(always),
	entry[WakeGroup](),
	entry[RetryGroup]().audited(always),
	entry[ReportPort](),
	entry[StartMaintenance]().audited(always),
	entry[EndMaintenance]().audited(always),

	entry[Deploy]().audited(always),

	entry[AdvanceRollout](),
	entry[AdvanceWatch](),
	entry[RollBackGroup]().audited(always),
	entry[RestartGroup]().audited(always),
	entry[PauseRollout]().audited(always),
	entry[ResumeRollout]().audited(always),
	entry[PromoteRollout]().audited(always),

	entry[StartRun]().audited(always),
	entry[PlaceRun](),
	entry[StopRun]().audited(ofClients),
	entry[AnswerRun]().audited(always),
	entry[OpenConsole]().audited(always),

	entry[RunCron]().audited(always),
	entry[ResetCron]().audited(always),
	entry[FireCron](),
	entry[RecordCronBlocked](),

	entry[ReportVolumes](),
	entry[ReportPrepared](),
	entry[ReportVolumeLaunch](),
	entry[ReportVolumeWrites](),
	entry[MoveVolumes]().audited(always),
	entry[CancelVolumeMove]().audited(always),
	entry[FreezeVolumes](),
	entry[ThawVolumes](),
	entry[SwitchVolumes]().audited(always),
	entry[AbandonVolume]().audited(always),
	entry[AdoptVolume]().audited(always),

	entry[LaunchInstances](),
	entry[LaunchOneInstance]().audited(always),
	entry[LaunchStandalone]().audited(always),
	entry[CancelLaunches](),
	entry[StopInstances]().audited(ofClients),
	entry[ProtectInstance]().audited(always),
	entry[ReportInstances](),
	entry[ForgetInstances](),

	sessionEntry[affinity.AssignSessions](),
	sessionEntry[affinity.TouchSessions](),
	sessionEntry[affinity.RenewSessions](),
	sessionEntry[affinity.RehomeSessions](),
	sessionEntry[affinity.ExpireSessions](),
	sessionEntry[affinity.DeleteSessions]().audited(always),
	sessionEntry[affinity.PutSessionData](),
	sessionEntry[affinity.DeleteSessionData](),
	sessionEntry[affinity.ExpireSessionData](),
	sessionEntry[affinity.RotateSessionKeys](),

	entry[RecordDecision](),
	entry[RecordRound](),
	entry[SuspendScaling]().audited(always),
	entry[ResumeScaling]().audited(always),

	entry[PlanShards](),
	entry[ReleaseShards](),
	entry[RecordOutages](),
	entry[AvoidInstances](),
	entry[RenewShardEpochs](),
	entry[InitErasures](),
	entry[RecordErasures](),
	entry[PinShard]().audited(always),
	entry[UnpinShard]().audited(always),
	entry[AttachStore](),
	entry[RetireStore]().audited(always),
	entry[PlanReplicas](),
	entry[ChangeReplicas](),
	entry[SplitShards](),
	entry[BeginReshard]().audited(always),
	entry[AbortReshard]().audited(always),
	entry[SwitchLayout](),
	entry[RecordReshardPause](),
	entry[AdoptLayout]().audited(always),

	entry[RecordAlerts](),
	entry[RecordDelivery](),

	entry[RequestBackup]().audited(always),
	entry[StartBackupAttempt](),
	entry[EndBackupAttempt](),
	entry[RecordBackupRetention](),
	entry[ConfirmBackup]().audited(always),

	entry[UndeleteNodePool]().audited(always),
	entry[DiscardPoolMachine]().audited(always),
	entry[ResizeNodePool]().audited(always),
	entry[RecordNodePoolStatus](),
	entry[AdvancePoolMachine](),
	entry[DeleteUnknownMachine]().audited(always),
	entry[ForgetPoolMachines](),

	entry[RenewCertificate]().audited(always),
	entry[RecordACMEAccount](),
	entry[RecordOrder](),
	entry[RecordCertificate](),
	entry[RecordCertificateFailure](),
	entry[ScheduleRenewal](),
	entry[PruneCertificates](),

	entry[ApplyDescriptions]().audited(always),

	entry[StageRestore](),
	entry[CommitRestore]().audited(always),
	entry[CancelRestore](),

	entry[StageKeyspace](),
	entry[CommitBackup]().audited(always),
	entry[ResetLoad]().audited(always),
	entry[FinishLoad]().audited(always),
	entry[StartLoadRun]().audited(always),
	entry[PlaceVolumes](),
	entry[ConfirmFiles](),
	entry[RenewLoads](),
	entry[RollBackLoad]().audited(always),
	entry[RevertVolumes]().audited(always),
	entry[CreateCopy]().audited(always),
}...)

// commandsOfKinds returns the commands that write and delete resources.
func commandsOfKinds() (list []commandEntry) {
	for _, k := range kinds {
		for _, c := range k.commands {
			list = append(list, c.audited(always))
		}
	}
	return list
}

// afterEntry is what follows from an entry's changes as a whole, in order. It runs
// once an entry, after its last command.
var afterEntry = []func(*Tx){
	(*Tx).loseReplaceableInstances,
	(*Tx).followNodes,
	(*Tx).followSetNames,
	(*Tx).cancelUnwantedRuns,
	(*Tx).updateWaitingRuns,
	(*Tx).dropEndedVersions,
	(*Tx).removeOutput,
	(*Tx).followTLSHosts,
	(*Tx).indexServices,
	(*Tx).indexRoutes,
	func(tx *Tx) { table.Withhold(tx.changes) }, // last: nobody reads the rows of private tables after it
}
