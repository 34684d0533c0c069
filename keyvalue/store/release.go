package store

import (
	"context"
	"math"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// samplesPerCall keeps a call with the longest keys below the limit of a request between nodes.
const samplesPerCall = 32

// retainedReplica is a replica that nobody wants any more, with its leader's response to [callHolds].
type retainedReplica struct {
	candidate
	leader held
}

// sample has the newest committed entries of a replica.
type sample struct {
	Keyspace uint64 `json:"keyspace"`
	Place    uint64 `json:"place"`
	Entries  []byte `json:"entries"`
}

// verdict is a leader's response to a sample. Nodes exchange these numbers.
type verdict int

const (
	lacksNone verdict = iota
	lacksSome
	doesNotLead // the shard is changing its leader, so the question must be repeated
)

// release deletes retained replicas, or makes them stale. Those that may have more than their leader on a node are set
// aside first. If that node does not respond, or does not lead, they stay.
func (c *checker) release(ctx context.Context, st *fsm.State, node string, list []retainedReplica) {
	for part := range slices.Chunk(list, samplesPerCall) {
		verdicts, err := askLacks(ctx, c.cluster, node, part)
		if err != nil {
			return
		}

		for n, s := range part {
			if verdicts[n] == doesNotLead {
				continue
			}
			if _, isLocked := s.lock(st); !isLocked {
				continue
			}

			leap := s.leader.Leap
			if verdicts[n] == lacksSome && !s.ProvesLoss(leap) { // a real leap also says which entries are lost
				leap = replica.Leap{In: math.MaxUint64} // it passes over every table
			}

			if c.stale.keeps() {
				s.KeepStale(leap)
			} else {
				s.Release(leap)
			}
			s.mu.Unlock()
		}
	}
}

// askLacks reports, for each replica, whether its leader on a node provably lacks some of its committed entries.
func askLacks(ctx context.Context, c Cluster, node string, list []retainedReplica) ([]verdict, error) {
	var samples []sample
	for _, s := range list {
		s.mu.Lock()
		samples = append(samples, sample{s.id.Keyspace, s.id.Place(), s.Sample()})
		s.mu.Unlock()
	}

	response, err := callLacks.Ask(ctx, c.Call, node, samples)
	verdicts := make([]verdict, len(list))
	copy(verdicts, response)
	return verdicts, err
}

// lacks responds to [callLacks].
func (s *Store) lacks(_ context.Context, samples []sample) ([]verdict, error) {
	e := s.engine.Load()
	if e == nil {
		return nil, errClosed()
	}

	verdicts := make([]verdict, len(samples))
	for n, sample := range samples {
		if r := e.shard(replica.IDAt(sample.Keyspace, sample.Place)); r != nil {
			r.mu.Lock()
			switch {
			case !r.Leads():
				verdicts[n] = doesNotLead
			case r.LacksAnyOf(sample.Entries):
				verdicts[n] = lacksSome
			}
			r.mu.Unlock()
		}
	}
	return verdicts, nil
}
