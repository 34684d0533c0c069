package store

import (
	"context"
	"iter"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/aside"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// deletedSuffix follows the keyspace's name when obsolete values are saved, so that nobody takes them for lost writes.
const deletedSuffix = ".deleted"

// copySaver returns the function that saves a replica, or nil if there is none.
func (cfg *Config) copySaver() func(aside.Origin, iter.Seq[*Entry]) error {
	if cfg.SaveCopy != nil || cfg.SetAside == nil {
		return cfg.SaveCopy
	}

	return func(origin aside.Origin, entries iter.Seq[*Entry]) error {
		name := origin.Keyspace
		if origin.IsObsolete {
			name += deletedSuffix
		}
		values := func(yield func(*Entry) bool) {
			entries(func(e *Entry) bool { return e.Deleted || yield(e) })
		}
		return cfg.SetAside(name, origin.Shard, values)
	}
}

// locate adds the keyspace and the shard to the origin of a replica. The caller has the shard's lock.
func (s *shard) locate(origin aside.Origin) aside.Origin {
	origin.Keyspace, origin.KeyspaceID, origin.Created = s.keyspace.Name, s.id.Keyspace, s.keyspace.CreatedAt
	origin.Shard, origin.Place = s.number, s.id.Place()
	if staged := s.keyspace.Staged; staged != nil { // it is still being filled, and its deletions have numbers of their own
		origin.Keyspace, origin.SharedBelow, origin.Forgotten = staged.Name, 0, 0
	}
	return origin
}

// Lacks reports, for each entry, whether the shard's leader provably has no write of its key with that number or a later one.
// The entries need no values.
func (s *Store) Lacks(ctx context.Context, k *fsm.Keyspace, shard int, entries []*Entry) (lacks []bool, err error) {
	id := replica.IDOf(k, shard)
	for part := range slices.Chunk(entries, keysPerCall) {
		samples := make([]sample, len(part))
		for n := range part {
			samples[n] = sample{id.Keyspace, id.Place(), replica.AppendEntries(nil, part[n:n+1])}
		}

		verdicts, err := s.askLeader(ctx, k, shard, samples)
		if err != nil {
			return nil, err
		}
		for _, v := range verdicts {
			lacks = append(lacks, v == lacksSome)
		}
	}
	return lacks, nil
}

// keysPerCall is as many keys as [samplesPerCall] samples have.
const keysPerCall = 512

// askLeader returns the verdicts of a store that has led the shard from before the call until after it.
func (s *Store) askLeader(ctx context.Context, k *fsm.Keyspace, shard int, samples []sample) ([]verdict, error) {
	patient, cancel := context.WithTimeout(ctx, bulkPatience)
	defer cancel()

	for {
		st := s.cfg.Cluster.State()
		if err := checkUnchanged(st, k); err != nil {
			return nil, err
		}

		row, _ := st.ReplicasAt(k.Name, shard)
		verdicts, err := callLacks.Ask(patient, s.cfg.Cluster.Call, st.NodeWith(row.Leader), samples)
		isAnswered := err == nil && len(verdicts) == len(samples) && !slices.Contains(verdicts, doesNotLead)
		if isAnswered && s.hasEpoch(patient, k, shard, row.Epoch) {
			return verdicts, nil
		}
		if patient.Err() != nil || !s.again(patient, st, 0) {
			return nil, errLeaderless(k, shard)
		}
	}
}

// hasEpoch reports whether the newest state has a shard in an epoch.
func (s *Store) hasEpoch(ctx context.Context, k *fsm.Keyspace, shard int, epoch uint64) bool {
	st, err := s.cfg.Cluster.StrongState(ctx)
	if err != nil {
		return false
	}

	row, _ := st.ReplicasAt(k.Name, shard)
	return row.Epoch == epoch
}
