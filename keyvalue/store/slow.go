package store

import (
	"context"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/rpc"
	"github.com/pacelinehq/paceline/internal/slowness"
)

const (
	// slowFor is how long a store's announcement that it is slow holds. It is repeated in each round.
	slowFor = 3 * slowness.Round
	// readmitFor is how long a slow store stays in sync after it has asked for that.
	readmitFor = 10 * time.Second
)

// slowStores tracks which stores keep commits waiting. A leader times its followers and its own disk. A store that finds
// itself slow also tells the others, or those that have not written to it lately would hand its shards back.
type slowStores struct {
	e *engine

	mu    sync.Mutex
	judge slowness.Judge
	// found has the usual waits of the stores that the last round has found slow. It is replaced, never changed.
	found map[uint64]time.Duration
	// announced has the times until which other stores count as slow by their own word.
	announced map[uint64]time.Time
	// readmitted has the times until which stores are not left out, although they may be slow.
	readmitted map[uint64]time.Time
}

// SlowReplicas returns the nodes for whose replicas this store's commits keep waiting, with the usual wait. This node may be one.
func (s *Store) SlowReplicas() map[string]time.Duration {
	e := s.engine.Load()
	if e == nil {
		return nil
	}

	e.slow.mu.Lock()
	defer e.slow.mu.Unlock()

	byNode := map[string]time.Duration{}
	for store, wait := range e.slow.found {
		if node := e.seen.Load().NodeWith(store); node != "" {
			byNode[node] = wait
		}
	}
	return byNode
}

// note records how long a store has taken to put new entries on its disk.
func (s *slowStores) note(store uint64, wait time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.judge.Note(store, wait)
}

// verdict reports whether a store is slow, and whether it has asked to be in sync all the same.
func (s *slowStores) verdict(store uint64, now time.Time) (isSlow, isReadmitted bool) {
	s.mu.Lock()
	defer s.mu.Unlock()

	_, isFound := s.found[store]
	isSlow = isFound || now.Before(s.announced[store])
	return isSlow, now.Before(s.readmitted[store])
}

// run judges the stores in rounds, until ctx ends.
func (s *slowStores) run(ctx context.Context) {
	for async.Sleep(ctx, async.UntilTick(slowness.Round)) {
		s.mu.Lock()
		before, found := s.found, s.judge.EndRound(s.e.number, time.Now())
		s.found = found
		s.mu.Unlock()

		s.logChanges(before, found)
		if _, isSlow := found[s.e.number]; isSlow {
			s.announce(ctx)
		}
	}
}

func (s *slowStores) logChanges(before, after map[uint64]time.Duration) {
	st := s.e.seen.Load()
	for store, wait := range after {
		if _, was := before[store]; !was {
			s.e.log.Warn("a replica is much slower than its peers", "replica", st.NodeWith(store), "wait", wait.Round(time.Millisecond))
		}
	}
	for store := range before {
		if _, is := after[store]; !is {
			s.e.log.Info("a replica no longer counts as slow", "replica", st.NodeWith(store))
		}
	}
}

// announce tells the other stores that this one is slow. Their responses keep the comparison going while it leads nothing.
func (s *slowStores) announce(ctx context.Context) {
	for _, store := range s.e.cluster.State().Stores.All() {
		if store.Node == "" || store.Number == s.e.number {
			continue
		}

		s.e.wg.Go(func() {
			wait, err := callSlow.Ask(ctx, s.e.cluster.Call, store.Node, s.e.number)
			if err == nil && wait != nil {
				s.note(store.Number, *wait)
			}
		})
	}
}

// serveSlow notes that another store is slow, and returns how long this one's disk takes; nil if it has not written lately.
func (s *Store) serveSlow(_ context.Context, store uint64) (*time.Duration, error) {
	e := s.engine.Load()
	if e == nil {
		return nil, errClosed()
	}

	e.slow.mu.Lock()
	defer e.slow.mu.Unlock()

	now := time.Now()
	e.slow.announced[store] = now.Add(slowFor)
	if wait, isKnown := e.slow.judge.Latest(e.number, now.Add(-slowFor)); isKnown {
		return &wait, nil
	}
	return nil, nil
}

// askReadmission asks the leaders of some shards not to leave this store out for a while. It does not wait for them.
func (s *slowStores) askReadmission(leaders []string) {
	for _, node := range leaders {
		s.e.wg.Go(func() {
			_, _ = callReadmit.Ask(s.e.ctx, s.e.cluster.Call, node, s.e.number) // the caller asks again while it is out of sync
		})
	}
}

// serveReadmit notes that another store must be in sync for a moment.
func (s *Store) serveReadmit(_ context.Context, store uint64) (rpc.None, error) {
	e := s.engine.Load()
	if e == nil {
		return rpc.None{}, errClosed()
	}

	e.slow.mu.Lock()
	defer e.slow.mu.Unlock()
	e.slow.readmitted[store] = time.Now().Add(readmitFor)
	return rpc.None{}, nil
}
