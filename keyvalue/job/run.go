package job

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/rpc"
	"github.com/pacelinehq/paceline/keyvalue/store"
)

// errDivided says that the shards were divided during the job: it begins again.
var errDivided = errors.New("the keyspace was resharded")

// run reads each shard of a keyspace once, wherever its leader is.
//
//	idle ─► call to the leader ─► done: merged, once
//	  ▲                  └──────► left out, or no answer: nothing of it was merged
//	  └──────────────────────────────┘
type run struct {
	j        *Jobs
	spec     *Spec
	keyspace *fsm.Keyspace
	progress func(Progress)
	idle     []int // shards that nobody reads now
	done     int
	total    answer
	unserved map[int]time.Time // shards for which a node was asked that does not lead them, and since when nobody does
	retried  map[int]bool      // the same ones, also when they are done
	blamed   map[string]int    // instances
	calls    int               // under way
	answers  chan *call
}

// call has one node read shards.
type call struct {
	part
	node   string // "" while nobody leads
	answer answer
	err    error
}

func (r *run) read(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	tell := time.NewTicker(tellEvery)
	defer tell.Stop()
	for r.done < r.keyspace.Shards {
		st := r.j.cfg.Cluster.State()
		if err := r.checkDivision(ctx, st); err != nil {
			return err
		}
		for _, c := range r.next(st) {
			r.calls++
			wg.Go(func() {
				r.j.ask(ctx, st, c)
				select {
				case r.answers <- c:
				case <-ctx.Done():
				}
			})
		}
		select {
		case c := <-r.answers:
			if err := r.take(c); err != nil {
				return err
			}
		case <-tell.C:
			r.progress(Progress{Done: r.done, Shards: r.keyspace.Shards, Keys: r.total.Keys})
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// checkDivision returns an error unless the numbers of the shards still mean the same keys.
func (r *run) checkDivision(ctx context.Context, st *fsm.State) error {
	if k, has := st.Keyspaces.Get(r.keyspace.Name); has && k.HasSameShards(r.keyspace) {
		return nil
	}
	k, err := r.j.cfg.Store.Keyspace(ctx, r.keyspace.Name) // this node may be behind
	switch {
	case err != nil:
		return err
	case k.ID != r.keyspace.ID:
		return fsm.Errorf(fsm.Conflict, "keyspace", k.Name, "was deleted and recreated during the job")
	case !k.HasSameShards(r.keyspace):
		return errDivided
	}
	return nil
}

// next returns the calls that are to be made: one to each node that leads shards, or one for each shard when instances compute.
func (r *run) next(st *fsm.State) (list []*call) {
	now := r.idle
	if r.spec.Group != "" {
		now = now[:min(len(now), cmp.Or(r.spec.Parallel, usualParallel)-r.calls)]
	}
	r.idle = r.idle[len(now):]
	nodes := map[string][]int{}
	for _, n := range now {
		row, _ := st.ReplicasAt(r.keyspace.Name, n)
		node := st.NodeWith(row.Leader)
		nodes[node] = append(nodes[node], n)
	}
	for node, shards := range nodes {
		each := len(shards)
		if r.spec.Group != "" {
			each = 1
		}
		for some := range slices.Chunk(shards, each) {
			list = append(list, &call{node: node, part: part{
				ID: rand.Text(), Keyspace: r.keyspace.ID, Generation: r.keyspace.Generation, Divided: r.keyspace.Shards,
				Shards: some, Spec: *r.spec, Patience: r.patience(), Blamed: maps.Clone(r.blamed),
			}})
		}
	}
	return list
}

// patience is how long an instance may take for a task: four times the median.
func (r *run) patience() time.Duration {
	if len(r.total.Took) == 0 {
		return usualPatience
	}
	last := slices.Sorted(slices.Values(r.total.Took[max(0, len(r.total.Took)-samples):]))
	return max(minPatience, patienceRate*last[len(last)/2])
}

// ask makes a call. Where the node does not lead all of the shards, it returns when the state may say who does.
func (j *Jobs) ask(ctx context.Context, st *fsm.State, c *call) {
	if c.err = store.ErrNotSent; c.node != "" {
		c.err = j.call(ctx, c)
	}
	if c.err != nil {
		c.answer = answer{Elsewhere: c.Shards}
	}
	if len(c.answer.Elsewhere) > 0 {
		j.cfg.Store.AwaitLeaders(ctx, st, c.answer.Behind)
	}
}

func (j *Jobs) call(ctx context.Context, c *call) error {
	until, _ := ctx.Deadline()
	c.Within = time.Until(until)
	waits, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	wg.Go(func() {
		j.awaitSilence(waits, c.node)
		cancel()
	})
	response, err := callPart.Ask(waits, j.cfg.Cluster.Call, c.node, c.part)
	if waits.Err() != nil { // the node does not know that nobody needs its answer
		short, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopWithin)
		defer cancel()
		_, _ = callStop.Ask(short, j.cfg.Cluster.Call, c.node, rpc.Text(c.ID))
	}
	if err != nil {
		return err
	}
	c.answer = response
	return nil
}

// awaitSilence returns when a node seems to be lost, or ctx has ended.
func (j *Jobs) awaitSilence(ctx context.Context, node string) {
	for silent := 0; silent < lostAfter && async.Sleep(ctx, probeEvery); {
		if silent++; j.cfg.Store.Serves(ctx, node) {
			silent = 0
		}
	}
}

// take merges what a call has brought, and has the rest done again.
func (r *run) take(c *call) error {
	r.calls--
	var told *fsm.Error
	if errors.As(c.err, &told) && told.Kind != fsm.Unavailable && told.Kind != fsm.NoLeader {
		return c.err
	}
	a := &c.answer
	r.idle = append(append(r.idle, a.Elsewhere...), a.Left...)
	for _, n := range a.Elsewhere {
		r.retried[n] = true
		if since, has := r.unserved[n]; !has {
			r.unserved[n] = time.Now()
		} else if time.Since(since) > stalledAfter && told != nil {
			return told
		} else if time.Since(since) > stalledAfter {
			return fsm.Errorf(fsm.NoLeader, "", "", "shard %d of keyspace %s has no reachable leader", n, r.keyspace.Name).
				WithHint("see `paceline keyspace status %s`", r.keyspace.Name)
		}
	}
	for _, n := range a.Left {
		delete(r.unserved, n)
	}
	r.done += len(c.Shards) - len(a.Elsewhere) - len(a.Left)
	r.total.Tasks += a.Tasks
	r.total.Retried += a.Retried
	r.total.Took = append(r.total.Took, a.Took...)
	for _, id := range a.Blamed {
		r.blamed[id]++
	}
	if err := r.total.merge(r.spec, &a.Partial); err != nil {
		return err
	}
	return r.total.fits(maxCollected, "")
}
