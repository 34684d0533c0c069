package store

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

const (
	// replicaPatience is how long a switch waits for replicas beyond minInSync, when all else is ready.
	replicaPatience = 30 * time.Second
	// lostAfter is how long a reshard waits for a node that is down and has the only copy of a target.
	lostAfter = 5 * time.Minute
)

// switchBackoff is the wait after an attempt to switch that has paused writes in vain.
var switchBackoff = async.Backoff{First: 2 * time.Second, Max: time.Minute}

// switcher is what the cluster's leader remembers of a reshard. A new leader starts without it, which is safe.
type switcher struct {
	notBefore  time.Time
	pause      time.Duration
	readySince time.Time
}

// RunReshards is a job of the cluster's leader: it switches each reshard that has caught up, until ctx ends.
func (s *Store) RunReshards(ctx context.Context, _ uint64) error {
	ctx = fsm.WithActor(ctx, "shards")
	switchers := map[uint64]*switcher{}

	for ctx.Err() == nil {
		st := s.cfg.Cluster.State()
		underWay := map[uint64]*switcher{}
		for _, k := range st.Keyspaces.All() {
			if layout, exists := st.ReshardTarget(k); exists {
				sw := switchers[layout.Generation]
				if sw == nil {
					sw = &switcher{}
				}
				underWay[layout.Generation] = sw
				s.advance(ctx, sw, k.ID, layout.Generation)
			}
		}

		switchers = underWay
		if len(underWay) == 0 {
			s.awaitKeyspaceChange(ctx, st)
		}
		async.Sleep(ctx, catchUpEvery)
	}
	return nil
}

func (s *Store) awaitKeyspaceChange(ctx context.Context, st *fsm.State) {
	isKeyspace := func(c fsm.Change) bool { return c.Table == fsm.TableKeyspaces }
	for set, err := range s.cfg.Cluster.Watch(ctx, st.Index()) {
		if err != nil || set.Reset || slices.ContainsFunc(set.Changes, isKeyspace) {
			return
		}
	}
}

// reshard is one reshard in one state.
type reshard struct {
	st        *fsm.State
	k, layout *fsm.Keyspace
}

// advance switches a reshard if it is ready.
func (s *Store) advance(ctx context.Context, sw *switcher, keyspace, generation uint64) {
	st := s.cfg.Cluster.State()
	k, layout, err := reshardIn(st, keyspace, generation)
	if err != nil || time.Now().Before(sw.notBefore) || st.NeedsRecovery(k.Name) {
		return
	}

	r := reshard{st, k, layout}
	if reason := r.whyLost(s.cfg.Cluster.Now()); reason != "" {
		_, _ = s.cfg.Cluster.Propose(ctx, fsm.AbortReshard{Keyspace: k.Name, Generation: generation, Reason: reason}) // or the next pass tries again
		return
	}

	if !s.progressOf(ctx, r).IsCaughtUp {
		return
	}
	if sw.readySince.IsZero() {
		sw.readySince = time.Now()
	}
	if r.lacksReplicas() && time.Since(sw.readySince) < replicaPatience {
		return
	}

	err = s.switchLayout(ctx, r)
	if err != nil && ctx.Err() == nil {
		s.endHolds(ctx, r)
		sw.pause = switchBackoff.Next(sw.pause)
		sw.notBefore = time.Now().Add(sw.pause)
		s.cfg.Logger.Warn("cannot switch to the new layout yet", "keyspace", k.Name, "retry_in", sw.pause, "error", err)
	}
}

// whyLost returns why the copy cannot be finished; "" if it can. Nobody recovers the shards of a target.
func (r reshard) whyLost(now time.Time) (reason string) {
	if r.st.NeedsRecovery(r.layout.Name) {
		return "the cluster was recovered during the copy"
	}

	mayReturn := func(store uint64) bool {
		node, exists := r.st.Nodes.Get(r.st.NodeWith(store))
		return exists && (node.State != fsm.NodeStateDown || now.Sub(node.Since) < lostAfter)
	}
	for n, row := range r.st.ReplicasOf(r.layout.Name) {
		if len(row.InSync) > 0 && r.k.Reshard.Fills(n) && !slices.ContainsFunc(row.InSync, mayReturn) {
			return "all replicas of a new shard were lost"
		}
	}
	return ""
}

// lacksReplicas reports whether a node that is up has yet to get its copy of a target.
func (r reshard) lacksReplicas() bool {
	for n, row := range r.st.ReplicasOf(r.layout.Name) {
		for _, name := range row.Target {
			node, exists := r.st.Nodes.Get(name)
			store, hasStore := r.st.StoreOn(name)
			isUp := exists && hasStore && node.State != fsm.NodeStateDown
			if isUp && r.k.Reshard.Fills(n) && !slices.Contains(row.InSync, store.Number) {
				return true
			}
		}
	}
	return false
}

// sourceNodes and targetNodes return the nodes that lead those shards, with "" if one has no leader.
func (r reshard) sourceNodes() []string { return leadersOf(r.st, r.k, r.k.IsReshardSource) }
func (r reshard) targetNodes() []string { return leadersOf(r.st, r.layout, r.k.Reshard.Fills) }

// allNodes returns both, each once.
func (r reshard) allNodes() []string {
	nodes := slices.Concat(r.sourceNodes(), r.targetNodes())
	slices.Sort(nodes)
	return slices.Compact(nodes)
}

func leadersOf(st *fsm.State, k *fsm.Keyspace, isWanted func(shard int) bool) []string {
	stores := map[uint64]bool{}
	for n, row := range st.ReplicasOf(k.Name) {
		if isWanted(n) {
			stores[row.Leader] = true
		}
	}

	var nodes []string
	for store := range stores {
		nodes = append(nodes, st.NodeWith(store))
	}
	slices.Sort(nodes)
	return slices.Compact(nodes)
}

// endHolds lets writes go on after an attempt has failed. The holds of a node that misses this time out.
func (s *Store) endHolds(ctx context.Context, r reshard) {
	_, _ = s.askStep(ctx, r.allNodes(), stepRequest{Step: stepEndHolds, Keyspace: r.k.ID, Generation: r.layout.Generation})
}

// switchLayout makes one attempt.
func (s *Store) switchLayout(ctx context.Context, r reshard) error {
	began := time.Now()
	q := stepRequest{Step: stepHoldSources, Keyspace: r.k.ID, Generation: r.layout.Generation}
	command := fsm.SwitchLayout{Keyspace: r.k.Name, Generation: q.Generation, Seen: r.st.Revision()}

	held, err := s.askStep(ctx, r.sourceNodes(), q)
	if err != nil {
		return err
	}
	q.Step, q.Ends = stepSealTargets, map[int]sourceEnd{}
	for _, result := range held {
		command.Seen = min(command.Seen, result.Seen)
		maps.Copy(q.Ends, result.Ends)
	}

	sealed, err := s.askStep(ctx, r.targetNodes(), q)
	if err != nil {
		return err
	}
	for _, result := range sealed {
		command.Seen = min(command.Seen, result.Seen)
		command.Keys += result.TargetKeys
	}

	if _, err := s.cfg.Cluster.Propose(ctx, command); err != nil {
		return err
	}

	q.Step, q.Ends = stepAwaitWrites, nil
	_, _ = s.askStep(ctx, r.targetNodes(), q) // it only ends the measurement
	paused := max(time.Since(began), time.Millisecond).Round(time.Millisecond)
	s.cfg.Logger.Info("switched to the new layout", "keyspace", r.k.Name, "shards", r.layout.Shards, "keys", command.Keys, "paused", paused)

	_, _ = s.cfg.Cluster.Propose(ctx, fsm.RecordReshardPause{Keyspace: r.k.Name, Generation: q.Generation, Paused: fsm.Duration(paused)}) // it is only a statistic
	return nil
}

// askStep asks nodes at once. It returns the results of those that respond, and the error of any other.
func (s *Store) askStep(ctx context.Context, nodes []string, q stepRequest) (results []stepResult, err error) {
	ctx, cancel := context.WithTimeout(ctx, holdTimeout)
	defer cancel()

	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, node := range nodes {
		wg.Go(func() {
			result, failure := s.askNodeStep(ctx, node, q)

			mu.Lock()
			defer mu.Unlock()
			if failure != nil {
				err = failure
			} else {
				results = append(results, result)
			}
		})
	}
	wg.Wait()
	return results, err
}

func (s *Store) askNodeStep(ctx context.Context, node string, q stepRequest) (result stepResult, err error) {
	if node == "" {
		return result, fsm.Errorf(fsm.NoLeader, "", "", "a shard has no leader")
	}

	result, err = callReshard.Ask(ctx, s.cfg.Cluster.Call, node, q)
	if err != nil {
		return result, fsm.Errorf(fsm.Unavailable, "node", node, "is not ready: %v", err)
	}
	return result, nil
}
