package httpapitest

import (
	"context"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/keyvalue/store"
	"github.com/pacelinehq/paceline/sharding"
)

// EstimateReshard counts 1,000 keys and 1 MiB in each shard that changes. The keyspace "huge" does not fit in memory.
func (Keys) EstimateReshard(_ context.Context, k *fsm.Keyspace, to fsm.Layout) (store.ReshardEstimate, error) {
	e := store.ReshardEstimate{Sources: k.Shards, Targets: to.Shards}
	for _, run := range sharding.Compare(k, to).Unchanged() {
		e.Sources -= run.Count
		e.Targets -= run.Count
	}

	e.Keys = int64(e.Sources) * 1000
	e.Bytes = int64(e.Sources) << 20
	e.NodeBytes = e.Bytes
	if k.Name == "huge" {
		e.Refusal = fsm.Errorf(fsm.OutOfMemory, "node", "n1", "would need %d MiB for the copy", e.Sources).WithHint("add nodes")
	}
	return e, nil
}

// CheckReshardsFit accepts everything.
func (Keys) CheckReshardsFit(context.Context, *fsm.State, int64, map[string]int) error { return nil }

// ReshardProgress never gets any further. A node of the keyspace "stuck" does not respond.
func (Keys) ReshardProgress(_ context.Context, st *fsm.State, k *fsm.Keyspace) (store.ReshardProgress, bool) {
	if _, copies := st.ReshardTarget(k); !copies {
		return store.ReshardProgress{}, false
	}

	p := store.ReshardProgress{Copied: 812_000, Keys: 1_000_000}
	if k.Name == "stuck" {
		p.Obstacle = "node n3 does not respond"
		p.IsIncomplete = true
	}
	return p, true
}

// SwitchLayout ends the reshard of a keyspace as the leader does. It gives the node n1 a store for the shards.
func SwitchLayout(c *Cluster, name string, keys int64, paused time.Duration) {
	if _, has := c.State().StoreOn("n1"); !has {
		c.Must(fsm.AttachStore{Node: "n1", Incarnation: 1, Store: "n1", Process: 1})
	}

	k, _ := c.State().Keyspaces.Get(name)
	target, _ := c.State().ReshardTarget(k)
	for _, layout := range []*fsm.Keyspace{k, target} {
		if plans, _ := sharding.PlanReplicas(c.State(), layout, c.Now()); len(plans) > 0 {
			c.Must(fsm.PlanReplicas{Term: fsmtest.Term, Keyspace: layout.Name, Plans: plans})
		}
	}

	c.Must(fsm.SwitchLayout{Keyspace: name, Generation: target.Generation, Seen: c.State().Revision(), Keys: keys})
	c.Must(fsm.RecordReshardPause{Keyspace: name, Generation: target.Generation, Paused: fsm.Duration(paused)})
}
