package fsm

import "time"

const clusterKey = "cluster"

// ClusterInfo is the identity of the cluster: one row, written once by the first
// leader. A data directory or a gossip peer with another ID is refused.
type ClusterInfo struct {
	ID        string    `json:"id"`
	CreatedAt time.Time `json:"createdAt"`
	// Name is what people call the cluster, such as "production". A restore does not change it.
	Name string `json:"name,omitempty"`
	// FeatureLevel is the lowest level that every member has; a replicated
	// command raises it, never a restart alone.
	FeatureLevel int `json:"featureLevel"`
	// Leader is the last node that began to lead, in LeaderTerm.
	Leader     string `json:"leader,omitempty"`
	LeaderTerm uint64 `json:"leaderTerm,omitempty"`
	// Recovered is the revision at which the cluster was recovered after it had lost its quorum,
	// and with it the last entries of its log.
	Recovered uint64 `json:"recovered,omitempty"`
	// LastInternalPort is the port that was last allocated to an internal service.
	LastInternalPort int `json:"lastInternalPort,omitempty"`
	// Restored is the last restore of a backup.
	Restored RestoredBackup `json:"restored,omitzero"`
	// KeyRenewalOwed is when a pool first removed a node that has the current cluster key.
	KeyRenewalOwed time.Time `json:"keyRenewalOwed,omitzero"`
	// ClockOffset is the last offset of the cluster's time from the members' clocks. It may have ended.
	ClockOffset ClockOffset `json:"clockOffset,omitzero"`
	// SignedIDsSince is when the proxies began to check the IDs of hash and shared sessions. It is zero if the cluster
	// had no such sessions before.
	SignedIDsSince time.Time `json:"signedIDsSince,omitzero"`
}

var clusterTable = tableSpec[ClusterInfo]{
	Name: TableClusters, Noun: "cluster", Key: func(*ClusterInfo) string { return clusterKey },
}

// RecoverTermJump is added to the term of a cluster that is recovered after it has lost its
// quorum. It is more than the number of elections between two backups.
const RecoverTermJump = 1 << 20

// InitCluster gives a new cluster its identity. It changes nothing when the
// cluster has one, so that every leader may propose it.
type InitCluster struct {
	ID string `json:"id"`
}

// Name implements [Command].
func (InitCluster) Name() string { return "InitCluster" }

// Apply implements [Command]; its value is the [*ClusterInfo] in force.
func (c InitCluster) Apply(tx *Tx) (any, error) {
	if have, ok := tx.Clusters.Get(clusterKey); ok {
		return have, nil
	}
	if c.ID == "" {
		return nil, Errorf(Invalid, "cluster", "", "has no id")
	}
	return tx.put(&tx.State.Clusters, &ClusterInfo{ID: c.ID, CreatedAt: tx.Meta.Time, FeatureLevel: 1}), nil
}

// NoClusterName stands for the lack of a name where one is expected, so no cluster can have it.
const NoClusterName = "default"

// ClusterName returns the name of the cluster, or "".
func (s *State) ClusterName() string {
	if c, exists := s.Clusters.Get(clusterKey); exists {
		return c.Name
	}
	return ""
}

// NameCluster gives the cluster a name, from [LevelDefaults] on. The name chooses a folder's settings, so only Replace changes it later.
type NameCluster struct {
	To      string `json:"to"`
	Replace bool   `json:"replace,omitempty"`
}

// Name implements [Command].
func (NameCluster) Name() string { return "NameCluster" }

// Apply implements [Command]; its value is the [*ClusterInfo].
func (c NameCluster) Apply(tx *Tx) (any, error) {
	have, err := tx.Clusters.Lookup(clusterKey)
	switch {
	case err != nil:
		return nil, err
	case !ValidName(c.To) || c.To == NoClusterName:
		return nil, Errorf(Invalid, "cluster", "", "needs a name of lower-case letters, digits and dashes, other than %q", NoClusterName)
	case have.Name == c.To:
		return have, nil
	case have.Name != "" && !c.Replace:
		return nil, Errorf(Conflict, "cluster", "", "is already named %s", have.Name).WithHint("to change that, use `paceline cluster rename`")
	}
	return tx.edit(&tx.State.Clusters, have, func(row *ClusterInfo) { row.Name = c.To }), nil
}

// RecordLeader notes who leads, from [LevelTruth] on. Each leader writes it with
// the first entry of its term.
type RecordLeader struct {
	Node string `json:"node"`
	Term uint64 `json:"term"`
}

// Name implements [Command].
func (RecordLeader) Name() string { return "RecordLeader" }

// Apply implements [Command]; its value is the [*ClusterInfo].
func (c RecordLeader) Apply(tx *Tx) (any, error) {
	have, err := tx.Clusters.Lookup(clusterKey)
	if err != nil || have.LeaderTerm >= c.Term {
		return have, err
	}
	if tx.Level() >= LevelShards && have.LeaderTerm != 0 && c.Term-have.LeaderTerm >= RecoverTermJump {
		tx.distrustReplicas()
		tx.suspendPools()
		tx.distrustVolumes()
		tx.loseRecoveredRuns()
		tx.distrustCrons()
		have, _ = tx.Clusters.Get(clusterKey)
	}
	return tx.edit(&tx.State.Clusters, have, func(row *ClusterInfo) { row.Leader, row.LeaderTerm = c.Node, c.Term }), nil
}
