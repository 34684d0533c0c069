package replica_test

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// op is an action. What its numbers mean stands beside it.
type op int

const (
	see       op = iota // n: its own state moves on by b entries at most
	write               // n, key, b: 0 put, 1 delete, 2 put if absent, 3 put two keys
	read                // n, key: a strong read begins
	weak                // n, key
	answer              // n, shard: it tells its clients what it can; b: 1 it asks the cluster whether it leads
	send                // n, shard, b: a message to node b
	talk                // n, shard, b: as send, answered at once, up to c times
	deliver             // n, to, b: message b between the two; c: 0 once, 1 it comes again, 2 it is lost
	join                // n, shard, b: it proposes that node b joins
	dropOut             // n, shard, b: … that store b leaves
	hand                // n, shard, b: … that store b leads; 0: it only settles what is open
	decide              // the oldest proposal reaches the cluster
	suspect             // n, a: who leads instead, b: 1 if n leaves the sets too
	plan                // a: shard, b: set of nodes
	split               // each shard is split, if all leaders hold their writes
	crash               // n, a: notes that survive
	start               // n
	empty               // n: its disk is lost
	backup              // n
	restore             // n: it gets the old copy of its disk
	swap                // n, a: two dead nodes exchange their disks
	slow                // n: its disk becomes slow, or quick
	syncs               // n
	clean               // n, shard
	trim                // n: it drops what its log needs no longer
	recovers            // a: how many log entries are lost
	rest                // all faults end, and all must settle
	hold                // n: it takes no writes for what it leads, until that changes
	lie                 // n, a: its disk loses so many synced notes
	compare             // n, shard, b: its replica from the disk hears from node b; c: 1 it gives up waiting, 2 it stays as stale
	away                // n: it learns that it was down, a: 1, or forgets that
	dropStale           // n, shard
	ops
)

var names = strings.Fields("see write read weak answer send talk deliver join drop hand decide suspect plan split crash start empty backup restore swap slow sync clean trim recover rest hold lie compare away dropstale")

// step is an action with its numbers. The same steps always do the same.
type step struct {
	op         op
	n, a, b, c int
}

func (s step) String() string { return fmt.Sprintf("%s %d %d %d %d", names[s.op], s.n, s.a, s.b, s.c) }

// take does a step and checks what must hold.
func (w *world) take(s step) error {
	n := w.nodes[s.n]
	switch s.op {
	case see:
		if n.up && n.view < len(w.states)-1 {
			w.see(s.n, min(n.view+max(s.b, 1), len(w.states)-1))
		}
	case write:
		w.write(s.n, keys[s.a], s.b == 1, s.b == 2, s.b == 3)
	case read:
		w.read(s.n, keys[s.a])
	case weak:
		w.weak(s.n, keys[s.a])
	case answer:
		w.answer(s.n, s.a, s.b == 1)
	case send:
		w.send(s.n, s.a, s.b)
	case talk:
		for range s.c {
			if !w.send(s.n, s.a, s.b) {
				break
			}
			for range 2 {
				last := len(w.net) - 1
				if last < 0 || w.net[last].to != s.n && w.net[last].to != s.b {
					break
				}
				p := w.net[last]
				w.net = w.net[:last]
				w.deliver(p)
			}
		}
	case deliver:
		w.pass(s)
	case join, dropOut, hand:
		w.propose(s)
	case decide:
		if i := slices.IndexFunc(w.net, func(p parcel) bool { return p.to == cluster }); i >= 0 {
			p := w.net[i]
			w.net = slices.Delete(w.net, i, i+1)
			w.deliver(p)
		}
	case suspect:
		w.suspect(s.n, s.b == 1, s.a)
	case plan:
		w.plan(s.a, s.b)
	case hold:
		w.hold(s.n)
	case compare:
		w.compare(s)
	case dropStale:
		w.dropStale(s.n, s.a)
	case split:
		w.splitShards()
	case clean:
		w.clean(s.n, s.a)
	case trim:
		w.shorten(s.n)
	case recovers:
		w.recover(s.a)
	case rest:
		w.calm()
	default:
		w.fault(s)
	}
	w.check()
	return w.err
}

// fault does a step that happens to processes and disks.
func (w *world) fault(s step) {
	n := w.nodes[s.n]
	switch s.op {
	case crash:
		w.crash(s.n, s.a)
	case lie:
		w.lie(n, s.a)
	case start:
		w.start(s.n)
	case empty:
		if !n.up && n.disk.id != "" {
			w.lost = append(w.lost, n.disk.id)
			n.disk, n.synced = disk{}, 0
			w.load(n)
			w.say("%s loses its disk", n.name)
		}
	case backup:
		if n.disk.id != "" {
			n.backup = &disk{n.disk.id, n.disk.opened, n.disk.first, slices.Clone(n.disk.notes[:n.synced-n.disk.first]), n.disk.firm}
		}
	case restore:
		b := n.backup
		if n.up || b == nil {
			return
		}
		if st, has := w.newest().Stores.Get(b.id); has && b.opened >= st.Opened {
			return // cannot be told from the disk itself
		}
		if n.disk.id != "" && n.disk.id != b.id {
			w.lost = append(w.lost, n.disk.id)
		} else if n.disk.id != "" {
			w.lost = append(w.lost, b.id)
		}
		n.disk, n.synced = *b, b.end()
		w.load(n)
		w.say("%s has an old copy of store %s", n.name, b.id)
	case swap:
		if o := w.nodes[s.a]; !n.up && !o.up && o != n {
			n.disk, o.disk, n.synced, o.synced, n.backup, o.backup = o.disk, n.disk, o.synced, n.synced, nil, nil
			w.load(n)
			w.load(o)
			w.say("%s and %s exchange their disks", n.name, o.name)
		}
	case away:
		n.wasDown = s.a == 1
	case slow:
		n.slow = !n.slow
		w.settle(s.n)
	case syncs:
		w.sync(s.n)
	}
}

func (w *world) post(p parcel) {
	if len(w.net) == 24 {
		w.net = slices.Delete(w.net, 0, 1)
	}
	w.net = append(w.net, p)
}

func (w *world) deliver(p parcel) {
	if p.to == cluster {
		before := w.newest()
		_ = w.do(p.command)
		for i, row := range w.shards(w.newest()) {
			if len(row.InSync) > len(w.shards(before)[i].InSync) {
				w.counts.joins++
			}
		}
		return
	}
	n := w.nodes[p.to]
	list, err := replica.ReadMessages(p.raw)
	if err != nil {
		w.fail("%v", err)
		return
	}
	m := list[0]
	r := n.replicas[m.Shard()]
	if !n.up || r == nil && !m.FromLeader() {
		return
	}
	if !m.FromLeader() {
		r.Hear(m)
		return
	}
	a := m.Refuse(w.states[n.view].Revision())
	if r != nil {
		a = w.receive(n, r, m)
	}
	w.review(n, r)
	w.settle(p.to)
	w.post(parcel{from: p.to, to: p.from, raw: replica.AppendMessage(nil, a)})
}

// pass delivers the b-th message from n to a.
func (w *world) pass(s step) {
	for i, p := range w.net {
		if p.from != s.n || p.to != s.a {
			continue
		}
		if s.b--; s.b >= 0 {
			continue
		}
		if s.c != 1 {
			w.net = slices.Delete(w.net, i, i+1)
		}
		if s.c != 2 {
			w.deliver(p)
		}
		return
	}
}

// leading returns a node's replica of a shard if it believes that it leads.
func (w *world) leading(n, shard int) *replica.Replica {
	x := w.nodes[n]
	if !x.up || shard >= len(w.shards(w.states[x.view])) || !w.replica(x, shard).Leads() {
		return nil
	}
	return w.replica(x, shard)
}

// hold has a node take no writes for what it leads.
func (w *world) hold(i int) {
	n := w.nodes[i]
	if !n.up {
		return
	}
	committed := true
	for _, r := range n.replicas {
		committed = committed && ((r.Leads() && r.Hold() && r.MaySplit()) || (!r.Leads() && !r.AwaitsCheck()))
	}
	if committed {
		w.sync(i)
		n.held = w.states[n.view].Revision()
	}
}

// splitShards proposes to split each shard, by what the leaders have said.
func (w *world) splitShards() {
	s := w.newest()
	k, _ := s.Keyspaces.Get("k")
	seen := s.Revision()
	for _, row := range w.shards(s) {
		if n := nodeOf(s, row.Leader); n >= 0 {
			seen = min(seen, w.nodes[n].held)
		}
	}
	if k.Shards < mostShards && w.do(fsm.SplitShards{Keyspace: "k", Shards: 2 * k.Shards, Seen: seen}) == nil {
		w.counts.splits++
		w.say("there are %d shards", 2*k.Shards)
	}
}

func (w *world) send(n, shard, to int) bool {
	r := w.leading(n, shard)
	store := storeOf(w.states[w.nodes[n].view], to)
	if r == nil || to == n || store == 0 || (r.IsProvisional() && !r.Owes(store)) {
		return false
	}
	m := r.Message(store, nil)
	w.post(parcel{from: n, to: to, raw: replica.AppendMessage(nil, m)})
	return true
}

// propose sends a command of a shard's leader.
func (w *world) propose(s step) {
	n := w.nodes[s.n]
	r := w.leading(s.n, s.a)
	if r == nil {
		return
	}
	view := w.states[n.view]
	c := fsm.ReplicaChange{Shard: s.a, Version: w.shards(view)[s.a].Version}
	switch s.op {
	case join:
		var may bool
		if c, may = r.Join(storeOf(view, s.b)); !may {
			return
		}
		w.say("%s proposes that n%d joins shard %d", n.name, s.b, s.a)
	case dropOut:
		c.Drop = uint64(s.b)
	case hand:
		c.Lead = uint64(s.b)
	}
	w.post(parcel{from: s.n, to: cluster, command: fsm.ChangeReplicas{Keyspace: "k", By: n.store, Changes: []fsm.ReplicaChange{c}}})
}

// suspect says, rightly or not, that a node is dead.
func (w *world) suspect(dead int, out bool, choice int) {
	s := w.newest()
	store := storeOf(s, dead)
	for i, row := range w.shards(s) {
		c := fsm.ReplicaChange{Shard: i, Version: row.Version}
		for j := range nodes {
			to := (choice + j) % nodes
			if id := storeOf(s, to); row.Leader == store && to != dead && slices.Contains(row.InSync, id) {
				c.Lead = id
				break
			}
		}
		if out && (row.Leader != store || (c.Lead != 0 && w.isChecked(nodeOf(s, c.Lead)))) && slices.Contains(row.InSync, store) && len(row.InSync) > w.min {
			c.Drop = store
		}
		if c.Lead != 0 || c.Drop != 0 {
			w.say("n%d is said to be down", dead)
			_ = w.do(fsm.ChangeReplicas{Keyspace: "k", Term: w.term, Changes: []fsm.ReplicaChange{c}})
		}
	}
}

// plan says where a shard should be.
func (w *world) plan(shard, set int) {
	rows := w.shards(w.newest())
	if shard >= len(rows) {
		return
	}
	p := fsm.ReplicaPlan{Shard: shard, Version: rows[shard].Version}
	for i, n := range w.nodes {
		if set>>i&1 == 1 {
			p.Target = append(p.Target, n.name)
		}
	}
	_ = w.do(fsm.PlanReplicas{Term: w.term, Keyspace: "k", Plans: []fsm.ReplicaPlan{p}})
}

// clean has a node forget the deletions of a shard, write a part of it anew without them, or both.
func (w *world) clean(i, shard int) {
	n := w.nodes[i]
	if !n.up || shard >= len(w.shards(w.states[n.view])) {
		return
	}
	r := w.replica(n, shard)
	if w.liar != "" {
		r.NoteCommitted()
	}
	for _, key := range keys { // they may be forgotten from now on
		if e := committedEntry(r, key); e != nil && e.Deleted {
			w.ghosts[written{key, e.Number}].forgot = true
			w.counts.deleted++
		}
	}
	if w.counts.deleted%2 == 0 {
		r.Forget(math.MaxInt64, math.MaxUint64)
	}
	if w.counts.deleted%4 != 2 {
		r.Items().Clean(math.MaxInt64, w.clock%2 == 0, nil)
	}
	w.settle(i)
}

// shorten has a node drop what its log needs no longer.
func (w *world) shorten(i int) {
	n := w.nodes[i]
	if !n.up {
		return
	}
	w.sync(i)
	needs := map[replica.ID]replica.Needs{}
	for at, note := range n.disk.notes {
		_ = replica.ReadNotes(note.raw, func(id replica.ID, c replica.Change) error {
			for _, part := range c.Parts(id) {
				needs[part] = replica.Needs{Table: cmp.Or(needs[id].Table, needs[part].Table)}
			}
			if needs[id] = needs[id].After(c, uint64(n.disk.first+at+1)); c.Parts(id) != nil {
				delete(needs, id)
			}
			return nil
		})
	}
	keep := n.disk.end()
	for _, need := range needs {
		if at := int(need.Oldest()); at != 0 {
			keep = min(keep, at-1)
		}
	}
	for n.disk.first+segment <= keep {
		n.disk.notes = slices.Clone(n.disk.notes[segment:])
		n.disk.first += segment
		n.disk.firm = n.disk.end()
	}
	w.say("%s needs its log from %d on", n.name, keep)
}
