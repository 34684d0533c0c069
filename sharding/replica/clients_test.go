package replica_test

import (
	"slices"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// write puts or deletes a key. With ifAbsent it is refused if the key is there: that is a read, and
// waits for the write that refused it. With both, it writes a second key of the shard, too.
func (w *world) write(i int, key string, deletes, ifAbsent, both bool) {
	n := w.nodes[i]
	view := w.states[n.view]
	shard := shardOf(view, key)
	r := w.leading(i, shard)
	if r == nil || len(n.writes) > 5 || len(w.shards(view)[shard].InSync) < w.min {
		return
	}
	if r.Held() { // for a split that has not come
		w.propose(step{op: hand, n: i, a: shard})
		return
	}
	w.clock++
	q := request{shard: shard, epoch: w.shards(view)[shard].Epoch, floor: w.told[key], done: make(chan bool, 1)}
	if old := newestEntry(r, key); ifAbsent && old != nil && !old.Deleted {
		q.ghost, q.read = w.ghosts[written{key, old.Number}], true
		r.Wait(old.Number, q.done)
		n.reads = append(n.reads, q)
		return
	}
	list := []*replica.Entry{{Key: key, Deleted: deletes}}
	if other := keys[slices.Index(keys, key)^1]; both && shardOf(view, other) == shard {
		list = append(list, &replica.Entry{Key: other})
	}
	var ghosts []*ghost
	for _, e := range list {
		before := w.top(r, e.Key)
		ghosts = append(ghosts, &ghost{key: e.Key, deleted: e.Deleted, depth: before.age() + 1, prev: before})
	}
	r.Write(list...)
	for n, e := range list {
		ghosts[n].number, ghosts[n].with = e.Number, ghosts[len(ghosts)-1-n]
		w.ghosts[written{e.Key, e.Number}] = ghosts[n]
	}
	q.ghost = ghosts[0]
	r.Wait(list[len(list)-1].Number, q.done)
	n.writes = append(n.writes, q)
	w.settle(i)
	w.counts.writes++
	w.say("%s writes %s", n.name, q.ghost)
}

// read begins a strong read: of the newest committed entry.
func (w *world) read(i int, key string) {
	n := w.nodes[i]
	view := w.states[n.view]
	shard := shardOf(view, key)
	r := w.leading(i, shard)
	if r == nil || len(n.reads) > 3 || !r.Settled() {
		return
	}
	q := request{shard: shard, epoch: w.shards(view)[shard].Epoch, ghost: w.ghost(r, key, committedEntry(r, key)), floor: w.told[key], done: make(chan bool, 1), read: true}
	q.done <- true
	n.reads = append(n.reads, q)
}

// answer tells clients what a leader can tell them now. For reads it asks the cluster whether it
// leads.
func (w *world) answer(i, shard int, ask bool) {
	n := w.nodes[i]
	open := func(q request) bool {
		if q.shard != shard {
			return true
		}
		select {
		case known := <-q.done:
			if known && q.read && !ask {
				q.done <- true
				return true
			}
			row := w.shards(w.newest())[shard]
			if known && (!q.read || row.Leader == n.store && row.Epoch == q.epoch) {
				w.tell("a client", q.ghost, q.floor)
			}
			return false
		default:
			return true
		}
	}
	n.writes = slices.DeleteFunc(n.writes, func(q request) bool { return !open(q) })
	n.reads = slices.DeleteFunc(n.reads, func(q request) bool { return !open(q) })
}

// weak reads from any replica.
func (w *world) weak(i int, key string) {
	n := w.nodes[i]
	if n.up {
		r := w.replica(n, shardOf(w.states[n.view], key))
		if r.Known() > 0 {
			w.tell("a client that takes old values", w.ghost(r, key, committedEntry(r, key)), nil)
		}
	}
}

// tell checks what a client is told: it continues what was told before, or is a part of that,
// and has all that was told before the request began.
func (w *world) tell(who string, g, floor *ghost) {
	if g == nil {
		if floor.age() > 0 {
			w.fail("%s is told of nothing, but %s was told before", who, floor)
		}
		return
	}
	old := w.told[g.key]
	if g.at(old.age()) != old.at(g.age()) {
		w.fail("%s is told %s after %s", who, g, old)
	}
	if g.age() < floor.age() {
		w.fail("%s is told %s, but %s was told before it asked", who, g, floor)
	}
	w.counts.reads++
	if g.age() > old.age() {
		w.told[g.key] = g
		for h := g; h.age() > old.age(); h = h.prev { // what was written with it is there, too
			if w.told[h.with.key].age() < h.with.age() {
				w.told[h.with.key] = h.with
			}
		}
		w.say("%s is told %s", who, g)
	}
}

// recover begins anew with a log that has lost its last entries, as after a lost quorum. The rows
// are older than the data, and appoint nobody. Of each shard the replica of the newest epoch that has
// most leads, alone.
func (w *world) recover(back int) {
	for i := range w.nodes {
		w.crash(i, 0)
	}
	to := max(w.begun, len(w.states)-1-back)
	w.machine = fsm.NewMachine()
	w.machine.Replace(w.states[to])
	w.states = w.states[:to+1]
	w.term += fsm.RecoverTermJump
	_ = w.do(fsm.RecordLeader{Node: "n0", Term: w.term})
	w.say("all processes end, and the log has lost its last %d entries", back)
	for i := range w.nodes {
		w.start(i)
	}
	finest := 0 // some may have seen splits that are lost, and their parts have gone different ways
	for _, n := range w.nodes {
		for id := range n.replicas {
			finest = max(finest, id.Division)
		}
	}
	if k, _ := w.newest().Keyspaces.Get("k"); finest > k.Shards {
		_ = w.do(fsm.SplitShards{Keyspace: "k", Shards: finest})
	}
	for i := range w.nodes {
		w.see(i, len(w.states)-1)
	}
	for shard, row := range w.shards(w.newest()) {
		best, epoch, high := 0, uint64(0), replica.Number(0)
		for i, n := range w.nodes {
			if e, h := w.replica(n, shard).Has(); e > epoch || e == epoch && h > high {
				best, epoch, high = i, e, h
			}
		}
		c := fsm.ReplicaChange{Shard: shard, Version: row.Version, Lead: w.nodes[best].store, Alone: true}
		_ = w.do(fsm.ChangeReplicas{Keyspace: "k", Term: w.term, Changes: []fsm.ReplicaChange{c}})
	}
}

// calm ends all faults and lets each node do what it does then. Every shard must settle on its
// target, and show what clients were told.
func (w *world) calm() {
	w.net = nil
	for i, n := range w.nodes {
		n.slow = false
		w.sync(i)
		w.start(i)
	}
	for range 60 {
		busy := false
		for shard := range w.shards(w.newest()) {
			busy = w.tend(shard) || busy
		}
		if !busy {
			break
		}
	}
	s := w.newest()
	for _, key := range keys {
		shard := shardOf(s, key)
		row := w.shards(s)[shard]
		var should []uint64
		for i, n := range w.nodes {
			if slices.Contains(row.Target, n.name) {
				should = append(should, storeOf(s, i))
			}
		}
		have := slices.Clone(row.InSync)
		slices.Sort(have)
		slices.Sort(should)
		leader := nodeOf(s, row.Leader)
		if !slices.Equal(have, should) || leader < 0 {
			w.fail("in the calm, shard %d does not settle: %+v", shard, row)
			return
		}
		reads := w.counts.reads
		w.nodes[leader].reads = nil
		w.read(leader, key)
		w.answer(leader, shard, true)
		if w.counts.reads == reads && w.told[key] != nil {
			w.fail("in the calm, key %s cannot be read", key)
		}
	}
}

// tend does for a shard what its leader does: it talks to all who should have it, and closes the gap
// between those in sync and the target by one step.
func (w *world) tend(shard int) bool {
	for i := range w.nodes {
		w.see(i, len(w.states)-1)
	}
	s := w.newest()
	row := w.shards(s)[shard]
	leader := nodeOf(s, row.Leader)
	if leader < 0 {
		w.fail("in the calm, shard %d has no leader: %+v", shard, row)
		return false
	}
	r := w.replica(w.nodes[leader], shard)
	if r.AwaitsCheck() {
		for i := range w.nodes {
			w.compare(step{compare, leader, shard, i, 0})
		}
		if !slices.ContainsFunc(row.InSync, func(store uint64) bool { return store != row.Leader && nodeOf(s, store) >= 0 }) {
			r.LeadAlone()
			w.settle(leader)
		}
		for len(w.net) > 0 && w.net[len(w.net)-1].to == cluster {
			_ = w.take(step{op: decide})
		}
		return true
	}
	for i := range w.nodes {
		for n := 0; n < 200 && r.Owes(storeOf(s, i)); n++ {
			_ = w.take(step{talk, leader, shard, i, 1})
		}
	}
	propose := func(o op, b int) bool {
		w.propose(step{op: o, n: leader, a: shard, b: b})
		_ = w.take(step{op: decide})
		return true
	}
	if r.Joining() || r.Held() {
		return propose(hand, 0)
	}
	for i, n := range w.nodes {
		if slices.Contains(row.Target, n.name) && !slices.Contains(row.InSync, n.store) {
			return propose(join, i)
		}
	}
	if !slices.Contains(row.Target, w.nodes[leader].name) {
		return propose(hand, int(storeOf(s, int(row.Target[0][1]-'0'))))
	}
	for _, store := range row.InSync {
		if i := nodeOf(s, store); i < 0 || !slices.Contains(row.Target, w.nodes[i].name) {
			return propose(dropOut, int(store))
		}
	}
	return false
}
