package replica_test

import (
	"math/rand/v2"
	"slices"

	"github.com/pacelinehq/paceline/sharding/replica"
)

// staleCounts counts what has become of stale tables in a walk.
type staleCounts struct{ caughtUp, replaced, dropped, split int }

func (c *staleCounts) add(other staleCounts) {
	c.caughtUp += other.caughtUp
	c.replaced += other.replaced
	c.dropped += other.dropped
	c.split += other.split
}

func (w *world) keepStale(n *node, r *replica.Replica, leap replica.Leap) {
	r.KeepStale(leap)
	if r.IsStale() {
		w.say("%s keeps shard %d as stale", n.name, r.ID().Shard)
	}
}

// dropStale does what a store does when its memory is short.
func (w *world) dropStale(i, shard int) {
	n := w.nodes[i]
	if !n.up || shard >= len(w.shards(w.states[n.view])) {
		return
	}

	r := w.replica(n, shard)
	if r.IsStale() {
		w.stale.dropped++
	}
	r.DropStale()
	w.settle(i)
}

// splitReplica divides a replica. Its parts must be stale if it was.
func (w *world) splitReplica(n *node, r *replica.Replica, c replica.Change) {
	id, wasStale := r.ID(), r.IsStale()
	isNew := !slices.ContainsFunc(c.Parts(id), func(part replica.ID) bool { return n.replicas[part] != nil })
	n.divide(id, c, r.Split)
	if !wasStale || !isNew {
		return
	}

	w.stale.split++
	for _, part := range c.Parts(id) {
		if !n.replicas[part].IsStale() {
			w.fail("%s takes a part of a stale table for a good one", n.name)
		}
	}
}

// receive gives a leader's message to a replica. No copy of a walk may fail the digest: the full copy that follows would
// hide the lack of another rule.
func (w *world) receive(n *node, r *replica.Replica, m *replica.Message) *replica.Message {
	wasStale := r.IsStale()
	_, wasDue := r.ToSetAside()
	answer := r.Receive(m, w.states[n.view].Revision())

	if _, isDue := r.ToSetAside(); isDue && !wasDue && !m.IsHello() {
		w.fail("the copy of shard %d at %s has another digest than its leader", r.ID().Shard, n.name)
	}

	switch epoch, _ := r.Has(); {
	case !wasStale || r.IsStale():
	case epoch == 0:
		w.stale.replaced++
	default:
		w.stale.caughtUp++
	}
	return answer
}

// absence returns the steps by which a follower is dead or cut off, is left out of a shard that changes meanwhile, returns
// with a stale table, and gets the shard back.
func (w *world) absence(r *rand.Rand) (steps []step) {
	const all, everyNode = 1 << 10, 1<<nodes - 1
	rows := w.shards(w.newest())
	shard := r.IntN(len(rows))
	row := rows[shard]
	if len(row.InSync) == 0 {
		return nil
	}
	leader, absent := nodeOf(w.newest(), row.Leader), nodeOf(w.newest(), row.InSync[r.IntN(len(row.InSync))])
	if leader < 0 || absent < 0 || leader == absent {
		return nil
	}

	writes := func() (steps []step) {
		for range 1 + r.IntN(2) {
			steps = append(steps, step{write, leader, w.keyIn(r, shard), []int{0, 1, 3}[r.IntN(3)], 0})
		}
		for i := range nodes {
			steps = append(steps, step{talk, leader, shard, i, 6})
		}
		return append(steps, step{answer, leader, shard, 0, 0})
	}

	steps = append([]step{{op: start, n: leader}, {op: start, n: absent}, {see, leader, 0, all, 0}, {see, absent, 0, all, 0}}, writes()...)
	if r.IntN(3) > 0 {
		steps = append(steps, step{crash, absent, r.IntN(3), 0, 0})
	}
	if w.liar != "" {
		steps = append(steps, step{lie, absent, 1 + r.IntN(segment), 0, 0})
	}
	steps = append(steps, step{suspect, absent, leader, 1, 0}, step{plan, 0, shard, everyNode &^ (1 << absent), 0}, step{see, leader, 0, all, 0})
	steps = append(steps, slices.DeleteFunc(writes(), func(s step) bool { return s.op == talk && s.b == absent })...)
	steps = append(steps,
		step{away, absent, 1, 0, 0}, step{op: start, n: absent}, step{see, absent, 0, all, 0},
		step{compare, absent, shard, leader, 2}, step{away, absent, 0, 0, 0},
	)

	back := []step{
		{plan, 0, shard, everyNode, 0}, {see, leader, 0, all, 0}, {see, absent, 0, all, 0},
		{talk, leader, shard, absent, 1 + r.IntN(3)}, {talk, leader, shard, absent, 12},
		{join, leader, shard, absent, 0}, {op: decide}, {see, leader, 0, all, 0},
	}
	meanwhile := [][]step{
		nil,
		writes(),
		{{dropStale, absent, shard, 0, 0}},
		{{clean, leader, shard, 0, 0}, {clean, absent, shard, 0, 0}, {op: trim, n: absent}},
		{{crash, absent, r.IntN(3), 0, 0}, {op: start, n: absent}},
		{{suspect, leader, absent, r.IntN(2), 0}},
		w.splitting(r, shard),
		splitAtOnce(),
		{{dropStale, absent, shard, 0, 0}, {op: trim, n: absent}},
	}
	return append(steps, slices.Insert(back, r.IntN(5), meanwhile[r.IntN(len(meanwhile))]...)...)
}

// splitAtOnce returns the steps of a split whose leaders have nothing to commit.
func splitAtOnce() (steps []step) {
	for i := range nodes {
		steps = append(steps, step{see, i, 0, 1 << 10, 0}, step{op: hold, n: i})
	}
	steps = append(steps, step{op: split})
	for i := range nodes {
		steps = append(steps, step{see, i, 0, 1 << 10, 0})
	}
	return steps
}
