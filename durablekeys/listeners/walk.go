package listeners

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/turns"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// claims has the listeners that full polls and watches have named since the last walk.
type claims struct {
	mu  sync.Mutex
	ids map[string]bool
}

func (c *claims) add(ids []string) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.ids == nil {
		c.ids = map[string]bool{}
	}
	for _, id := range ids {
		c.ids[id] = true
	}
}

func (c *claims) take() (ids map[string]bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	ids, c.ids = c.ids, nil
	return ids
}

// Run checks the watched keys, and ends the listeners that no node holds, until ctx ends. It counts walks and not time, so that
// a new leader, or one that was frozen, grants the whole grace period.
func (h *Hub) Run(ctx context.Context) {
	var checks sync.WaitGroup
	defer checks.Wait()
	checks.Go(func() { h.runChecks(ctx) }) // a walk can wait for long

	var missed map[string]int
	for async.Sleep(ctx, fullEvery) {
		h.claims.add(h.subs.takeWatchedListeners())
		h.subs.forgetAbsent()
		missed = h.walk(ctx, missed)
	}
}

// walk returns, for each open listener that no poll has named, in how many walks in a row that has happened.
func (h *Hub) walk(ctx context.Context, earlier map[string]int) map[string]int {
	claimed, missed, lost := h.claims.take(), map[string]int{}, map[keyID][]string{}
	for _, shard := range h.ledShards() {
		h.walkShard(ctx, shard, func(key, id string) {
			if claimed[id] {
				return
			}
			if missed[id] = earlier[id] + 1; missed[id] >= maxMissed {
				k := keyID{shard.group, key}
				lost[k] = append(lost[k], id)
			}
		})
	}

	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	for k, ids := range lost {
		slices.Sort(ids) // a reshard may have shown one twice
		for part := range slices.Chunk(slices.Compact(ids), durablekeys.MaxClose) {
			_ = h.end(ctx, k, part, durablekeys.Lost, true) // the next walk tries again
		}
	}
	return missed
}

// ledShards returns a key in each stored shard that this node leads, of the groups with listeners. Elsewhere no closing turn could run.
func (h *Hub) ledShards() (list []keyID) {
	st := h.cfg.Cluster.State()
	for name := range st.Groups.All() {
		_, data, isDurable := st.DurableKeyspaces(name)
		if !isDurable || !mayHaveListeners(st, name) {
			continue
		}

		for shard := range data.Shards {
			if key := entries.KeyInShard(data, shard); entries.LeaderOf(st, name, key) == h.cfg.Node {
				list = append(list, keyID{name, key})
			}
		}
	}
	return list
}

// mayHaveListeners reports whether a group's version handles listeners, or that of any of its instances.
func mayHaveListeners(st *fsm.State, group string) bool {
	for _, i := range st.InstancesOf(group) {
		if slices.Contains(strings.Fields(i.Handles), fsm.HandlesListeners) {
			return true
		}
	}
	return turns.Handles(st, group, "", fsm.HandlesListeners)
}

// walkShard visits the open listeners in the shard of a key. It stops at an error.
func (h *Hub) walkShard(ctx context.Context, in keyID, visit func(key, id string)) {
	ctx, cancel := context.WithTimeout(ctx, fullEvery)
	defer cancel()

	from := ""
	run := func(shard entries.Shard, _ time.Time) (entries.Result, error) {
		from = entries.WalkListeners(shard, from, visit)
		return entries.Result{}, nil
	}
	for {
		if _, err := h.cfg.Store.Apply(ctx, &turns.Step{Group: in.group, Key: in.key, OnlyReads: true, Run: run}); err != nil || from == "" {
			return
		}
	}
}
