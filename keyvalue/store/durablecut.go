package store

import (
	"cmp"
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/durablekeys/turns"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/rpc"
)

// This file is the side of a cut (ADR 129) at the node that saves a backup; cutserve.go is that of the shards' leaders.
//
//	hold and freeze, at all leaders ─► confirm and resume, at all ─► pages ─► free
//
// All holds overlap between the first two steps. So no message's step that a frozen shard has can rest on one that another lacks.

const (
	// A leader waits for its commits for freezeWait, and a call without a page may take cutCallTimeout. A hold outlasts two calls.
	freezeWait     = 2 * time.Second
	cutCallTimeout = 3 * time.Second
	holdLapse      = 7 * time.Second
	// A node frees a confirmed cut that was not renewed for cutLease.
	cutLease      = time.Minute
	renewCutEvery = 10 * time.Second
)

// callCutPage gets a [pageRequest] whose cursor is the ID of a cut.
const callCutPage = "shard-cut-page"

// cutPauses are between the attempts at a cut. They grow, so that messages flow while a shard has no leader.
var cutPauses = async.Backoff{First: 50 * time.Millisecond, Max: 5 * time.Second}

// cutRequest names a cut, and the shards of it that one node leads.
type cutRequest struct {
	ID         uint64 `json:"id"`
	Group      string `json:"group"`
	Keyspace   uint64 `json:"keyspace"`
	Generation uint64 `json:"generation"`
	Divided    int    `json:"divided"`
	Shards     []int  `json:"shards"`
	// Whole is the ID of the first part, in the further parts of keyspaces that are cut together.
	Whole uint64 `json:"whole,omitempty"`
}

// hasLayoutOf reports whether the request's shard numbers are those of a keyspace.
func (r *cutRequest) hasLayoutOf(k *fsm.Keyspace) bool {
	return k.ID == r.Keyspace && k.Generation == r.Generation && k.Shards == r.Divided
}

// durableCut implements [turns.Cut].
type durableCut struct {
	store    *Store
	keyspace *fsm.Keyspace
	// id and whole are those of a [cutRequest].
	id, whole uint64
	// holders has the node of each shard, and shards the shards of each node.
	holders []string
	shards  map[string][]int

	stopRenewing context.CancelFunc
	renewing     sync.WaitGroup
}

// Cut freezes all shards of some keyspaces with durable keys, and pauses their messages meanwhile. It waits a minute for a
// shard without a leader, and fails if a layout changes. The caller closes the parts.
func (d durableKeys) Cut(ctx context.Context, keyspaces ...*fsm.Keyspace) ([]turns.Cut, error) {
	patient, cancel := context.WithTimeout(ctx, bulkPatience)
	defer cancel()

	for pause := cutPauses.First; ; pause = cutPauses.Next(pause) {
		st := d.store.cfg.Cluster.State()
		var whole wholeCut
		for _, k := range keyspaces {
			if err := checkUnchanged(st, k); err != nil {
				return nil, err
			}
			whole = append(whole, newCut(d.store, st, k))
		}

		err := whole.take(ctx)
		if err == nil {
			return whole.keepRenewing(ctx), nil
		}
		if !async.Sleep(patient, pause) {
			return nil, cmp.Or(ctx.Err(), err)
		}
	}
}

func newCut(s *Store, st *fsm.State, k *fsm.Keyspace) *durableCut {
	c := &durableCut{store: s, keyspace: k, id: rand.Uint64(), shards: map[string][]int{}}
	for shard := range k.Shards {
		row, _ := st.ReplicasAt(k.Name, shard)
		node := st.NodeWith(row.Leader)
		c.holders = append(c.holders, node)
		c.shards[node] = append(c.shards[node], shard)
	}
	return c
}

// wholeCut has the parts of a cut, one for each keyspace.
type wholeCut []*durableCut

// take makes one attempt. It confirms no part before all are frozen. After a failure it ends the holds at once.
func (w wholeCut) take(ctx context.Context) error {
	for n, c := range w {
		if leaderless := c.shards[""]; leaderless != nil {
			return errLeaderless(c.keyspace, leaderless[0])
		}
		if n > 0 {
			c.whole = w[0].id
		}
	}

	err := w.askHolders(ctx, callCutFreeze)
	if err == nil {
		err = w.askHolders(ctx, callCutConfirm)
	}
	if err != nil {
		_ = w.askHolders(context.Background(), callCutFree) // or the cut expires
	}
	return err
}

func (w wholeCut) askHolders(ctx context.Context, call rpc.Call[cutRequest, rpc.None]) error {
	errs := make([]error, len(w))
	var wg sync.WaitGroup
	for n, c := range w {
		wg.Go(func() { errs[n] = c.askHolders(ctx, call) })
	}
	wg.Wait()
	return cmp.Or(errs...)
}

func (w wholeCut) keepRenewing(ctx context.Context) (parts []turns.Cut) {
	for _, c := range w {
		c.keepRenewing(ctx)
		parts = append(parts, c)
	}
	return parts
}

// askHolders calls all holders at the same time, waits for all of them, and returns one of their errors.
func (c *durableCut) askHolders(ctx context.Context, call rpc.Call[cutRequest, rpc.None]) error {
	k := c.keyspace
	results := make(chan error, len(c.shards))
	for node, shards := range c.shards {
		r := cutRequest{ID: c.id, Whole: c.whole, Group: k.Durable, Keyspace: k.ID, Generation: k.Generation, Divided: k.Shards, Shards: shards}
		go func() {
			_, err := call.Ask(ctx, c.store.cfg.Cluster.Call, node, r)
			if err != nil && fsm.KindOf(err) != fsm.Unavailable {
				err = errLeaderless(k, shards[0])
			}
			results <- err
		}()
	}

	var failure error
	for range c.shards {
		failure = cmp.Or(failure, <-results)
	}
	return failure
}

// keepRenewing renews the cut until it is closed: a node may not be asked for a page for longer than its lease.
func (c *durableCut) keepRenewing(ctx context.Context) {
	ctx, c.stopRenewing = context.WithCancel(context.WithoutCancel(ctx))
	c.renewing.Go(func() {
		for async.Sleep(ctx, renewCutEvery) {
			_ = c.askHolders(ctx, callCutRenew) // a read finds out what was lost
		}
	})
}

// ReadShard implements [turns.Cut].
func (c *durableCut) ReadShard(ctx context.Context, shard int, take func([]*Entry) error) error {
	for q := (pageRequest{cursor: c.id, shard: shard}); ; {
		page, err := c.store.callShard(ctx, c.keyspace, shard, callCutPage, q.encode(), c.locator(shard))
		if err == nil && len(page.entries) > 0 {
			err = take(page.entries)
		}
		if err != nil || !page.more {
			return err
		}
		q.offset += len(page.entries)
	}
}

// locator names the holder of a shard for the attempts at one page. It gives up a holder that has failed an attempt and
// lost the shard's lead. One that has only handed the shard over still has the cut.
func (c *durableCut) locator(shard int) func(*fsm.State, fsm.Replicas) (string, error) {
	holder, hasFailed := c.holders[shard], false
	return func(st *fsm.State, row fsm.Replicas) (string, error) {
		if hasFailed && st.NodeWith(row.Leader) != holder {
			return "", errCutLost(holder)
		}

		hasFailed = true // if there is another attempt
		return holder, nil
	}
}

// cutLost is the kind of error after which a backup takes a new cut.
const cutLost = turns.CutLost

func errCutLost(node string) error {
	return fsm.Errorf(cutLost, "node", node, "has stopped or restarted while its shards were being read").WithHint("try again")
}

// Close implements [turns.Cut].
func (c *durableCut) Close() {
	c.stopRenewing()
	c.renewing.Wait()
	_ = c.askHolders(context.Background(), callCutFree) // or the cut expires
}
