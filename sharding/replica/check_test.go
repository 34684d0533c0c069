package replica_test

import (
	"math/rand/v2"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// lie has the disk of a dead node lose its newest notes: a sector, a segment, or minutes. In each walk, one disk does so.
func (w *world) lie(n *node, notes int) {
	if n.up || n.disk.id == "" || (w.liar != "" && w.liar != n.disk.id) {
		return
	}

	w.liar = n.disk.id
	end := max(n.disk.end()-notes, n.disk.firm, n.disk.first)
	n.disk.notes, n.synced = slices.Clip(n.disk.notes[:end-n.disk.first]), end
	w.load(n)
	w.say("the disk of %s loses its notes from %d on", n.name, end)
}

// isChecked is what the cluster's leader asks a successor before it drops the old leader.
func (w *world) isChecked(i int) bool {
	n := w.nodes[i]
	for _, r := range n.replicas {
		if r.IsUnchecked() && slices.Contains(r.Row().InSync, n.store) {
			return false
		}
	}
	return n.up || w.liar == ""
}

// compare does what a store's checker does for one shard, with one other store.
func (w *world) compare(s step) {
	n, other, newest := w.nodes[s.n], w.nodes[s.b], w.newest()
	if !n.up || len(w.shards(w.states[n.view])) != len(w.shards(newest)) || s.a >= len(w.shards(newest)) {
		return
	}
	defer w.settle(s.n)

	r, row := w.replica(n, s.a), w.shards(newest)[s.a]
	if r.Row().Epoch != row.Epoch {
		return
	}
	if r.AwaitsCheck() && len(row.InSync) == 1 {
		r.LeadAlone()
		return
	}
	if s.c == 1 && r.AwaitsCheck() && n.disk.id != w.liar { // the lying disk would lose writes, and say so
		r.LeadUnchecked()
		return
	}
	if other == n || !other.up || !slices.Contains(row.InSync, other.store) || len(w.shards(w.states[other.view])) != len(w.shards(newest)) {
		return
	}

	witness := w.replica(other, s.a)
	if s.c == 2 {
		w.keepStale(n, r, witness.Leap())
	} else {
		r.Release(witness.Leap())
	}
	w.review(n, r)
	if r.AwaitsCheck() && r.Compare(witness.Has()) {
		w.counts.outranked++
		w.say("%s is behind %s in shard %d", n.name, other.name, s.a)
		change := fsm.ReplicaChange{Shard: s.a, Version: row.Version, Lead: other.store}
		w.post(parcel{from: s.n, to: cluster, command: fsm.ChangeReplicas{Keyspace: "k", By: n.store, Changes: []fsm.ReplicaChange{change}}})
	}
}

// review checks what a replica reports: no good disk is blamed, and no replicas differ.
func (w *world) review(n *node, r *replica.Replica) {
	if r == nil {
		return
	}
	if values, isDue := r.ToSetAside(); isDue {
		r.WasSetAside(values)
	}
	if r.Differs() {
		w.fail("%s differs from its leader in shard %d", n.name, r.ID().Shard)
	}
	if r.TakeEvents().LostWrites {
		w.counts.blamed++
		if n.disk.id != w.liar {
			w.fail("the good disk of %s is blamed in shard %d", n.name, r.ID().Shard)
		}
	}
}

// powerCut returns the steps by which writes are acknowledged, some or all nodes go down, one disk loses its tail,
// and the nodes return in any order.
func (w *world) powerCut(r *rand.Rand) (steps []step) {
	rows := w.shards(w.newest())
	shard := r.IntN(len(rows))
	leader := max(0, nodeOf(w.newest(), rows[shard].Leader))
	for range 1 + r.IntN(3) {
		steps = append(steps, step{write, leader, w.keyIn(r, shard), r.IntN(2), 0})
		for i := range nodes {
			steps = append(steps, step{see, i, 0, 99, 0}, step{talk, leader, shard, i, 6})
		}
		steps = append(steps, step{answer, leader, shard, 0, 0})
	}

	liar := []int{leader, r.IntN(nodes)}[r.IntN(2)]
	if at := slices.IndexFunc(w.nodes[:], func(n *node) bool { return n.disk.id == w.liar }); w.liar != "" && at >= 0 {
		liar = at
	}
	isTotal := r.IntN(3) > 0
	for i := range nodes {
		if isTotal || i == liar {
			steps = append(steps, step{crash, i, r.IntN(3), 0, 0})
		}
	}

	steps = append(steps, step{lie, liar, []int{1, 2, segment, 100}[r.IntN(4)], 0, 0})
	for _, i := range r.Perm(nodes) {
		steps = append(steps, step{op: start, n: i})
		if r.IntN(4) == 0 {
			steps = append(steps, step{suspect, leader, i, 1, 0})
		}
	}
	return steps
}
