package cluster

import (
	"cmp"
	"errors"
	"log/slog"
	"maps"
	"math"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/pacelinehq/paceline/fsm"
)

// sinceRecovery is the identity's Since while a recovered log is the only valid one, whatever other nodes remember.
const sinceRecovery = math.MaxUint64

// RecoverOptions configure the recovery of a cluster that has permanently lost
// its quorum.
type RecoverOptions struct {
	// Name is the node that owns the data directory.
	Name string
	// Voters are the new voters with their peer addresses. Empty means only this
	// node, at its old address.
	Voters map[string]string
	// DryRun makes no changes.
	DryRun bool
	// Storage replaces the directory, for tests.
	Storage Storage
	// Logger receives the log of the recovery; nil discards it.
	Logger *slog.Logger
}

// RecoverReport describes what a recovery keeps and changes.
type RecoverReport struct {
	DryRun    bool   `json:"dryRun"`
	Name      string `json:"name"`
	ClusterID string `json:"clusterId"`
	// LastIndex and LastTerm are those of the last entry that is kept. Entries
	// that only the lost voters had are gone. Entries here that were never
	// committed become committed.
	LastIndex     uint64   `json:"lastIndex"`
	LastTerm      uint64   `json:"lastTerm"`
	SnapshotIndex uint64   `json:"snapshotIndex"`
	OldVoters     []string `json:"oldVoters"`
	NewVoters     []string `json:"newVoters"`
	Groups        int      `json:"groups"`
	Instances     int      `json:"instances"`
}

// Recover rewrites the Raft configuration of a stopped node, so that it can
// continue without the lost voters. Run it only on the node with the highest last
// index. The other nodes then join it without their Raft directories.
func Recover(dataDir string, o RecoverOptions) (report RecoverReport, err error) {
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Storage == nil {
		o.Storage = NewDirStorage(dataDir, "", o.Logger)
	}
	id, err := loadIdentity(o.Storage, dataDir, o.Name)
	if err != nil {
		return report, err
	}
	stores, err := o.Storage.Open()
	if err != nil {
		return report, err
	}
	defer func() { err = errors.Join(err, stores.Close()) }()
	report = RecoverReport{DryRun: o.DryRun, Name: o.Name, ClusterID: id.Cluster}
	has, err := raft.HasExistingState(stores.Log, stores.Stable, stores.Snapshots)
	if err != nil {
		return report, recoverError(dataDir, err)
	}
	if !has {
		return report, fsm.Errorf(fsm.NotFound, "data directory", dataDir, "contains no Raft log").
			WithHint("specify the data directory of a former cluster member")
	}
	if err := recoverStores(dataDir, o, stores, &report); err != nil || o.DryRun {
		return report, err
	}
	id.Abstains, id.SetAside, id.Held, id.Since = false, false, 0, sinceRecovery
	id.Discarded, id.Admission = discardedLog{}, entryID{}
	return report, id.save(o.Storage)
}

// recoverStores recovers the log in the stores and fills in the report.
func recoverStores(dataDir string, o RecoverOptions, stores Stores, report *RecoverReport) error {
	conf := raft.DefaultConfig()
	conf.LocalID, conf.Logger = raft.ServerID(o.Name), &raftLogger{log: o.Logger}
	_, trans := raft.NewInmemTransport(raft.ServerAddress(o.Name))
	defer closeQuietly(trans)
	snaps := snapshotStore{stores.Snapshots}
	// GetConfiguration changes its conf so that Raft would not start. The recovery
	// needs the original.
	reading := *conf
	old, err := raft.GetConfiguration(&reading, raftFSM{applier: offlineApplier()}, stores.Log, stores.Stable, snaps, trans)
	if err != nil {
		return recoverError(dataDir, err)
	}
	next, err := nextConfiguration(o, old, report)
	if err != nil {
		return err
	}
	a := offlineApplier()
	if err := replayAll(a, stores, snaps, report); err != nil {
		return recoverError(dataDir, err)
	}
	if o.DryRun {
		return nil
	}
	if err := raft.RecoverCluster(conf, raftFSM{applier: offlineApplier()}, stores.Log, stores.Stable, snaps, trans, next); err != nil {
		return recoverError(dataDir, err)
	}
	if err := skipTerms(stores.Stable); err != nil {
		return recoverError(dataDir, err)
	}
	return nil
}

// skipTerms raises the term of the recovered cluster far above the known ones.
// The lost voters may have held elections that this node does not know, and two
// leaders of one term could write different entries with the same index and term.
func skipTerms(stable raft.StableStore) error {
	key := []byte("CurrentTerm") // where Raft keeps it
	term, err := stable.GetUint64(key)
	if err != nil {
		return err
	}
	return stable.SetUint64(key, term+fsm.RecoverTermJump)
}

// recoverError returns the error of a failed recovery, with a hint.
func recoverError(dir string, err error) error {
	return fsm.Errorf(fsm.Unavailable, "data directory", dir, "cannot be recovered: %v", err).
		WithHint("try the data directory of another node")
}

// offlineApplier returns an applier for use without a running node.
func offlineApplier() *applier {
	return &applier{replica: newReplica(newClock(nil), nil), trail: noTrail{}, settler: nobody{}, observer: nobody{}}
}

// nobody listens to an offline applier.
type nobody struct{}

func (nobody) settle(*fsm.Outcome, []byte) {}
func (nobody) halted(stopReason)           {}
func (nobody) restored(uint64)             {}
func (nobody) installing(*fsm.State) error { return nil }

// nextConfiguration returns the Raft configuration with the new voters.
func nextConfiguration(o RecoverOptions, old raft.Configuration, report *RecoverReport) (next raft.Configuration, err error) {
	report.OldVoters = servers(old.Servers).voters()
	address := ""
	for _, s := range old.Servers {
		if string(s.ID) == o.Name {
			address = string(s.Address)
		}
	}
	voters := o.Voters
	if len(voters) == 0 {
		if address == "" {
			return next, fsm.Errorf(fsm.Conflict, "node", o.Name, "is not a member according to its own log").
				WithHint("specify the voters and their peer addresses")
		}
		voters = map[string]string{o.Name: address}
	}
	if _, ok := voters[o.Name]; !ok {
		return next, fsm.Errorf(fsm.Invalid, "", "", "the voters must include this node, %s", o.Name)
	}
	for _, name := range slices.Sorted(maps.Keys(voters)) {
		next.Servers = append(next.Servers, raft.Server{Suffrage: raft.Voter, ID: raft.ServerID(name), Address: raft.ServerAddress(voters[name])})
		report.NewVoters = append(report.NewVoters, name)
	}
	return next, nil
}

// replayAll applies the snapshot and the log, to check them and to report what is
// kept.
func replayAll(a *applier, stores Stores, snaps snapshotStore, report *RecoverReport) error {
	list, err := snaps.List()
	if err != nil {
		return err
	}
	if len(list) > 0 {
		meta, r, err := snaps.Open(list[0].ID)
		if err != nil {
			return err
		}
		if err := (raftFSM{applier: a}).Restore(r); err != nil {
			return err
		}
		report.SnapshotIndex, report.LastIndex, report.LastTerm = meta.Index, meta.Index, meta.Term
	}
	last, err := stores.Log.LastIndex()
	if err != nil {
		return err
	}
	if err := a.replay(stores.Log, last); err != nil {
		return err
	}
	if last > report.LastIndex {
		var l raft.Log
		if err := stores.Log.GetLog(last, &l); err != nil {
			return err
		}
		report.LastIndex, report.LastTerm = l.Index, l.Term
	}
	s := a.machine.State()
	report.ClusterID = cmp.Or(s.ClusterID(), report.ClusterID)
	report.Groups, report.Instances = s.Groups.Len(), s.Instances.Len()
	return nil
}
