package store

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/sharding"
	"github.com/pacelinehq/paceline/sharding/replica"
)

const (
	// pullTimeout bounds one call to the leader of sources.
	pullTimeout = 5 * time.Second
	// catchUpEvery is how often a source that has been copied is asked for its changes.
	catchUpEvery = 100 * time.Millisecond
	// uncopiedPerPull is how many sources one call names that have not been copied yet.
	uncopiedPerPull = 64
)

// cohort fills the targets of a reshard that this store began to lead at one time; see ADR 58.
type cohort struct {
	e          *engine
	k, layout  *fsm.Keyspace // as they were at the beginning
	generation uint64
	// isCurrent says that every source responded to its last pull, with all that it had committed.
	isCurrent atomic.Bool

	turn    chan struct{} // whoever has put a value in it may use the fields below
	targets map[int]*target
	sources []*source
}

type source struct {
	number int
	cursor replica.Cursor
	pulled time.Time // when it last responded
	isOwed bool      // it did not respond to the last pull
}

// resharder is this store's part in reshards. It starts the cohorts that fill its targets, and carries out the steps of
// a switch for the cluster's leader.
type resharder struct {
	e    *engine
	wake chan struct{} // a target may need a cohort
}

// run starts a cohort for the targets that this store leads and none fills, until ctx ends.
func (r *resharder) run(ctx context.Context) {
	for {
		select {
		case <-r.wake:
		case <-ctx.Done():
			return
		}

		st := r.e.seen.Load()
		for _, k := range st.Keyspaces.All() {
			if layout, exists := st.ReshardTarget(k); exists {
				r.startCohort(ctx, k, layout)
			}
		}
	}
}

func (r *resharder) startCohort(ctx context.Context, k, layout *fsm.Keyspace) {
	c := &cohort{e: r.e, k: k, layout: layout, generation: layout.Generation, turn: make(chan struct{}, 1), targets: map[int]*target{}}
	c.turn <- struct{}{} // until the targets are empty

	r.e.each(func(s *shard) {
		isFree := s.cohort == nil && s.Leads() && s.isReshardTarget()
		if isFree && s.id.Generation == c.generation && k.Reshard.Fills(s.number) {
			s.cohort = c
			_, high := s.Has()
			c.targets[s.number] = &target{shard: s, high: high}
		}
	})
	if len(c.targets) > 0 {
		r.e.wg.Go(func() { c.run(ctx) })
	}
}

// run copies and catches up until the cohort has no target left, or ctx ends.
func (c *cohort) run(ctx context.Context) {
	c.findSources()
	c.wipe(ctx, func(string) bool { return true })
	<-c.turn

	for c.take(ctx) {
		c.releaseLost()
		hasMore := c.pullAll(ctx, catchUpEvery/2)
		isOver := len(c.targets) == 0
		<-c.turn

		rest := catchUpEvery
		if hasMore {
			rest = heldPause
		}
		if isOver || !async.Sleep(ctx, rest) {
			return
		}
	}
}

func (c *cohort) take(ctx context.Context) bool {
	select {
	case c.turn <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}

func (c *cohort) findSources() {
	overlap := sharding.Compare(c.k, c.layout.Layout())
	isSource := make([]bool, c.k.Shards)
	for n := range c.targets {
		for _, from := range overlap.Sources(n) {
			isSource[from] = true
		}
	}

	for n, is := range isSource {
		if is && c.k.IsReshardSource(n) {
			c.sources = append(c.sources, &source{number: n})
		}
	}
}

// pullAll makes one call to each node that leads sources, and reports whether one has more at once. It skips the
// sources that were current within an interval.
func (c *cohort) pullAll(ctx context.Context, interval time.Duration) (hasMore bool) {
	st := c.e.seen.Load()
	byNode := c.due(st, interval)
	for _, node := range slices.Sorted(maps.Keys(byNode)) {
		if len(c.targets) == 0 {
			return false
		}

		hasPages := c.pullPaced(ctx, node, byNode[node])
		hasMore = hasMore || (hasPages && slices.ContainsFunc(c.sources, (*source).lags))
	}

	c.isCurrent.Store(!slices.ContainsFunc(c.sources, (*source).lags))
	return hasMore
}

func (s *source) lags() bool { return s.isOwed || !s.cursor.IsCurrent() }

// due returns the sources to ask by their leaders' nodes. Those that have been copied come first, the longest waiting
// before the others, because their leaders keep history for a short time only.
func (c *cohort) due(st *fsm.State, interval time.Duration) map[string][]*source {
	copied, uncopied := map[string][]*source{}, map[string][]*source{}
	now := time.Now()
	for _, s := range c.sources {
		row, _ := st.ReplicasAt(c.k.Name, s.number)
		node := st.NodeWith(row.Leader)

		switch {
		case !s.cursor.HasCopy() && len(uncopied[node]) < uncopiedPerPull:
			uncopied[node] = append(uncopied[node], s)
		case s.cursor.HasCopy() && (s.lags() || now.Sub(s.pulled) >= interval):
			copied[node] = append(copied[node], s)
		}
	}

	for _, list := range copied {
		slices.SortStableFunc(list, func(a, b *source) int { return a.pulled.Compare(b.pulled) })
	}
	for node, list := range uncopied {
		copied[node] = append(copied[node], list...)
	}
	return copied
}

// pullPaced is pull with a rest after a part of the first copy, as in a move. Catching up goes at full speed, or it might never end.
func (c *cohort) pullPaced(ctx context.Context, node string, sources []*source) (hasPages bool) {
	isBulk := slices.ContainsFunc(sources, func(s *source) bool { return !s.cursor.HasCopy() })
	began := time.Now()
	hasPages = c.pull(ctx, node, sources)

	if isBulk && hasPages {
		c.e.copied.Store(began.UnixNano())
		async.Sleep(ctx, min(moveRest*time.Since(began), maxMoveRest))
	}
	return hasPages
}

// pull asks a node for the changes of some sources and writes them. It reports whether any page was of use.
func (c *cohort) pull(ctx context.Context, node string, sources []*source) (hasPages bool) {
	q := pullRequest{keyspace: c.k.ID, generation: c.generation, wanted: make([]byte, c.layout.Shards)}
	for n := range c.targets {
		q.wanted[n] = 1
	}
	asked := map[int]*source{}
	for _, s := range sources {
		s.isOwed = true
		asked[s.number] = s
		q.sources = append(q.sources, s.number)
		q.pulls = append(q.pulls, s.cursor.Next())
	}

	var entries []*Entry
	in := replica.Reader{B: c.call(ctx, node, &q)}
	for len(in.B) > 0 {
		s, page := asked[int(in.Uint())], in.Page()
		if in.Bad || s == nil {
			break
		}

		switch s.cursor.Take(page) {
		case replica.Write:
			s.isOwed, s.pulled = false, time.Now()
			entries = append(entries, page.Entries...)
			hasPages = true
		case replica.Restart:
			c.wipe(ctx, c.isKeyOf(s.number))
		case replica.Ignore:
		}
	}

	c.write(ctx, entries)
	return hasPages
}

// call returns nothing after an error: the next round asks again.
func (c *cohort) call(ctx context.Context, node string, q *pullRequest) []byte {
	if node == "" {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, pullTimeout)
	defer cancel()
	raw, err := c.e.cluster.CallFiles(ctx, node, callPull, q.encode())
	if err != nil {
		c.e.log.Debug("cannot pull keys for a reshard", "keyspace", c.k.Name, "from", node, "error", err)
		return nil
	}
	return raw
}

func (c *cohort) isKeyOf(source int) func(key string) bool {
	return func(key string) bool {
		n, _ := sharding.ShardOf(c.k, key) // it came from this layout
		return n == source
	}
}
