package sharding

import (
	"context"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// Stores knows which stores take part.
type Stores interface {
	// Probe asks a node's store, and waits for the response for a short time only. isClosed is set if the store responds that it is closed.
	Probe(ctx context.Context, node string) (serves, isClosed bool)
	// IsChecked reports whether a store's replicas were compared with others since it read them from its disk.
	IsChecked(ctx context.Context, node string) bool
}

// Peers reports on this node's connections to the other nodes.
type Peers interface {
	// Disconnected reports whether a node has lost its connections, as when its process dies.
	Disconnected(node string) bool
	// HeardWithin reports whether a node has sent anything within a time.
	HeardWithin(node string, d time.Duration) bool
	// StreamEnded receives a value when a connection to some node has ended.
	StreamEnded() <-chan struct{}
	// RefusesConnections reports whether a node's machine responds that nothing listens on its port.
	RefusesConnections(ctx context.Context, node string) bool
}

// ReplaceLostLeaders returns a job of the cluster's leader: it has another store lead each shard whose leader is gone or
// hangs. It also records the outages of the owners of durable keys.
func (c *Coordinator) ReplaceLostLeaders(stores Stores, peers Peers) func(ctx context.Context, term uint64) error {
	return func(ctx context.Context, term uint64) error {
		ctx = fsm.WithActor(ctx, "shards")
		p := newProber(stores, peers)
		defer p.asking.Wait()

		var settled *fsm.State // in which nothing had to change
		for isRunning := true; isRunning; isRunning = p.pause(ctx) {
			for c.cluster.State().Replicas.Len() == 0 {
				if !async.Tick(ctx, lookForShardsEvery) {
					return nil
				}
			}

			s := c.cluster.State()
			p.probe(ctx, s)
			if ctx.Err() != nil || (s == settled && p.allServe()) {
				continue
			}

			settled = nil
			hasLostLeaders := c.replaceLeaders(ctx, s, term, p)
			hasOutages := c.recordOutages(ctx, s, term, p)
			if !hasLostLeaders && !hasOutages && p.allServe() {
				settled = s
			}
		}
		return nil
	}
}

// replaceLeaders appoints leaders in the place of those whose stores are not reached, and reports whether there were any.
func (c *Coordinator) replaceLeaders(ctx context.Context, s *fsm.State, term uint64, p *prober) (found bool) {
	checked := map[uint64]bool{}
	for _, k := range s.Keyspaces.All() {
		changes := ReplaceLeaders(s, k, c.cluster.Now(), p.reached, p.responds)
		if len(changes) == 0 {
			continue
		}

		found = true
		p.keepWitnesses(ctx, s, changes, checked)
		c.log.Info("changing shard leaders", "keyspace", k.Name, "shards", len(changes))
		if _, err := c.cluster.Propose(ctx, fsm.ChangeReplicas{Keyspace: k.Name, Term: term, Changes: changes}); err != nil && ctx.Err() == nil {
			c.log.Warn("cannot change shard leaders", "keyspace", k.Name, "error", err)
		}
	}
	return found
}

// keepWitnesses leaves a lost leader in sync where its successor is unchecked. The successor's disk may have lost
// writes, and then the old leader must keep its replica. checked remembers the responses, by store.
func (p *prober) keepWitnesses(ctx context.Context, s *fsm.State, changes []fsm.ReplicaChange, checked map[uint64]bool) {
	var successors []uint64
	for _, c := range changes {
		if _, isKnown := checked[c.Lead]; !isKnown && c.Drop != 0 {
			checked[c.Lead] = false
			successors = append(successors, c.Lead)
		}
	}

	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, store := range successors {
		wg.Go(func() {
			isChecked := p.stores.IsChecked(ctx, s.NodeWith(store))

			mu.Lock()
			defer mu.Unlock()
			checked[store] = isChecked
		})
	}
	wg.Wait()

	for n, c := range changes {
		if !checked[c.Lead] {
			changes[n].Drop = 0
		}
	}
}
