package fsm

// The feature levels of the replicated state. During an upgrade nodes of two
// versions hold the same rows and compare their digests, so a version writes
// new commands, and new content of rows, only from the level on that every
// member knows. levels.txt gives each command and field its level, and
// [State.CheckLevel] enforces it.
const (
	// LevelFirst is that of the first release.
	LevelFirst = 1
	// LevelTruth adds the answers that requests are remembered with, restores
	// that go through the log, and what ends a group's back-off early.
	LevelTruth = 2
	// LevelFingerprint adds the fingerprints by which requests are recognised, and
	// what was wrong with instances that were ended because they were unhealthy.
	LevelFingerprint = 3
	// LevelShards adds keyspaces and their shards.
	LevelShards = 4
	// LevelKinds adds keyspaces in memory, those whose replicas all take writes, and the splitting of shards.
	LevelKinds = 5
	// LevelTokens adds the tokens that the API takes.
	LevelTokens = 6

	// LevelAudit adds where the request came from that a command is for.
	LevelAudit = 7
	// LevelDeployments adds rollouts, artifacts, and what containers and machines need.
	LevelDeployments = 8
	// LevelAutoscaling adds policies other than steps, restraints, suspensions, and rounds of evaluations.
	LevelAutoscaling = 9
	// LevelCanaries adds shares of traffic in rollouts, runs, and changes of several resources at once.
	LevelCanaries = 10
	// LevelOperations adds node conditions, drains that survive a reboot, checks of fixed ports, and notifiers.
	LevelOperations = 11
	// LevelSafeguards adds projects, mounts, shared volumes, site settings, shard pins and backups of files.
	LevelSafeguards = 12
	// LevelApplications adds sets, traffic checks, routes by shard, the data of sessions, and services that complete.
	LevelApplications = 13
	// LevelStateful adds durable keys, trials of versions on their shards, and placement by load.
	LevelStateful = 14
	// LevelTurns adds turns with their receipts and messages, the settings of alarms, and repairs of durable keys.
	LevelTurns = 15
	// LevelProducts adds tasks, listeners, late responses, messages between groups, and values on disk.
	LevelProducts = 16
	// LevelDefaults adds questions, indexes, derived IDs, the record of erasures, signed session IDs, and a cluster's name.
	LevelDefaults = 17
	// LevelLoad adds what is new since release 0.9.0; levels.txt lists it.
	LevelLoad = 18

	// NewestLevel is the highest level that this version knows.
	NewestLevel = LevelLoad
	// OldestLevel is the level of the previous release. Below it, a node only replays its log, elects and raises the level.
	OldestLevel = LevelDefaults
)

// OldestRelease is the release that has [OldestLevel], and the only earlier one with which this version shares a cluster.
const OldestRelease = "0.9.0"

// Level is the feature level that every member of the cluster knows, 0 before
// the cluster has an identity.
func (s *State) Level() int {
	c, ok := s.Clusters.Get(clusterKey)
	if !ok {
		return 0
	}
	return c.FeatureLevel
}

// RaiseLevel raises the feature level. The leader proposes it once every
// member runs a version that knows the level.
type RaiseLevel struct {
	To int `json:"to"`
}

// Name implements [Command].
func (RaiseLevel) Name() string { return "RaiseLevel" }

// Apply implements [Command]; its value is the [*ClusterInfo]. The level is never
// lowered.
func (c RaiseLevel) Apply(tx *Tx) (any, error) {
	have, err := tx.Clusters.Lookup(clusterKey)
	if err != nil || have.FeatureLevel >= c.To {
		return have, err
	}
	if c.To > NewestLevel {
		return nil, c.errUnknown()
	}

	beginsSigning := have.FeatureLevel < LevelDefaults && c.To >= LevelDefaults && tx.hasIDSessions()
	return tx.edit(&tx.State.Clusters, have, func(row *ClusterInfo) {
		row.FeatureLevel = c.To
		if beginsSigning {
			row.SignedIDsSince = tx.Meta.Time
		}
	}), nil
}

func (c RaiseLevel) errUnknown() error {
	return Errorf(Invalid, "feature level", "", "%d is not known; the newest is %d", c.To, NewestLevel)
}
