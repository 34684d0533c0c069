package multi_test

import (
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/sharding/multi"
	"github.com/pacelinehq/paceline/sharding/replica"
)

var firstSeed = flag.Uint64("seed", 0, "the first seed of TestWalks")

// TestWalks takes the copies of a shard at random through crashes, late, lost and repeated messages, lost or reverted disks and moves.
// After each rest all must have the same, and the latest write that a client was told of.
func TestWalks(t *testing.T) {
	walks := tier.Seeds(150, 500, 1_000_000)
	var writes, forgotten, joins, crashes, cleaned, reverts, repairs int
	for k := range uint64(walks) {
		seed := *firstSeed + k
		w := walk(seed, false)
		if w.err != nil {
			trace := walk(seed, true).trace
			t.Fatalf("seed %d: %v\n%s", seed, w.err, strings.Join(trace, "\n"))
		}
		writes, forgotten, joins = writes+w.counts.writes, forgotten+w.counts.forgotten, joins+w.counts.joins
		crashes, cleaned = crashes+w.counts.crashes, cleaned+w.counts.cleaned
		reverts, repairs = reverts+w.counts.reverts, repairs+w.counts.repairs
	}
	t.Logf("%d writes, %d deletions forgotten, %d joins, %d crashes, %d logs shortened", writes, forgotten, joins, crashes, cleaned)
	t.Logf("%d disks lost writes, %d copies dropped obsolete values", reverts, repairs)
	if forgotten == 0 || joins == 0 || cleaned == 0 || repairs == 0 {
		t.Error("the walks have missed something")
	}
}

func walk(seed uint64, talks bool) *world {
	w := newWorld(seed, talks)
	w.damages = seed%8 == 1
	for range 1 + w.r.IntN(3) {
		for range 30 + w.r.IntN(200) {
			w.step()
			if w.check(); w.err != nil {
				return w
			}
		}
		if w.rest(); w.err != nil || w.over {
			return w
		}
	}
	return w
}

// step does something at random.
func (w *world) step() {
	i, a := w.r.IntN(nodes), w.r.IntN(100)
	n := w.nodes[i]
	if w.moves && n.up {
		switch w.r.IntN(16) {
		case 0:
			w.plan()
		case 1, 2:
			w.see(i, min(n.view+1+w.r.IntN(5), len(w.states)-1))
		case 3, 4:
			if before := len(w.net); w.propose(i) {
				w.pass(before, false)
			}
		}
	}
	if w.damages && n.up && w.r.IntN(6) == 0 {
		w.diskStep(i)
		return
	}
	if !n.up {
		if a < 30 || (w.damages && !w.isDamaged) { // an image could bring back writes that were given up
			w.start(i)
		} else if a < 33 {
			w.say("%s loses its disk", n.name)
			n.id, n.notes, n.first, n.synced, w.lost = "", nil, 0, 0, true
		} else if a < 36 {
			w.say("nobody waits for %s any more", n.name)
			n.away = true
		}
		return
	}
	switch {
	case a < 14:
		if w.quiet = w.quiet != (w.r.IntN(8) == 0); !w.quiet {
			w.write(i)
		}
	case a < 22:
		w.sync(i)
	case a < 38:
		w.talk(i, w.r.IntN(nodes))
	case a < 48:
		w.ask(i, w.r.IntN(nodes))
	case a < 64:
		if len(w.net) > 0 {
			w.pass(w.r.IntN(len(w.net)), w.r.IntN(5) == 0)
		}
	case a < 74:
		w.forget(i)
	case a < 82:
		w.see(i, min(n.view+1+w.r.IntN(3), len(w.states)-1))
	case a < 87:
		w.propose(i)
	case a < 90:
		w.clean(i)
	case a < 92:
		w.fault(i)
	case a < 94:
		w.plan()
	default:
		w.clock += w.r.Int64N(5)
	}
}

func (w *world) fault(i int) {
	if w.r.IntN(3) > 0 {
		w.crash(i, w.r.IntN(3))
		return
	}
	if row := w.row(); len(row.InSync) > 0 { // another store leads, rightly or not
		to := row.InSync[w.r.IntN(len(row.InSync))]
		_ = w.do(fsm.ChangeReplicas{Keyspace: "k", Term: 1, Changes: []fsm.ReplicaChange{{Version: row.Version, Lead: to}}})
	}
}

func (w *world) now(n *node) int64 { return w.clock + n.skew }

func (w *world) write(i int) {
	e := &replica.Entry{Key: w.keys[w.r.IntN(len(w.keys))], Deleted: w.r.IntN(2) == 0}
	list := []*replica.Entry{e}
	if len(w.keys) > 1 && w.r.IntN(5) == 0 {
		list = append(list, &replica.Entry{Key: w.keys[(slices.Index(keys, e.Key)+1)%len(w.keys)]})
	}
	w.writeEntries(i, list...)
}

func (w *world) writeEntries(i int, list ...*replica.Entry) {
	n := w.nodes[i]
	if !n.copy.TakesWrites() {
		return
	}
	w.clock++
	n.copy.Write(w.now(n), list...)
	for _, e := range list {
		n.waiting = append(n.waiting, written{*e, n.copy.OriginOf(e.Key)})
		if e.Deleted {
			w.deleted[e.Key] = max(w.deleted[e.Key], e.Number)
		}
		w.say("%s writes %s at %d, deleted: %t", n.name, e.Key, e.Number, e.Deleted)
	}
	w.counts.writes++
}

// ask sends a question of a node to another one, if what it says is on the disk.
func (w *world) ask(i, to int) {
	if n := w.nodes[i]; i != to && w.nodes[to].store != 0 {
		w.post(i, to, n.copy.Ask(w.nodes[to].store))
	}
}

// talk has a node ask another one, and take the answer at once.
func (w *world) talk(i, to int) {
	for range 2 {
		before := len(w.net)
		if w.ask(i, to); len(w.net) <= before {
			return
		}
		for range 2 { // the question, and the answer
			if last := len(w.net) - 1; last >= before {
				w.pass(last, w.r.IntN(20) == 0)
			}
		}
	}
}

func (w *world) post(i, to int, m *multi.Message) {
	if n := w.nodes[i]; n.copy.MayLeave(m) || w.r.IntN(2) == 0 {
		if !n.copy.MayLeave(m) {
			w.sync(i)
		}
		if len(w.net) > 20 {
			w.net = w.net[1:]
		}
		w.net = append(w.net, parcel{to: to, raw: multi.AppendMessage(nil, m)})
	}
}

// pass delivers a message, or a command for the cluster.
func (w *world) pass(at int, again bool) {
	p := w.net[at]
	if !again {
		w.net = slices.Delete(w.net, at, at+1)
	}
	if p.command != nil {
		before := len(w.row().InSync)
		w.do(p.command)
		if after := len(w.row().InSync); after > before {
			w.counts.joins++
		}
		w.say("the cluster decides: %+v", w.row())
		return
	}
	list, err := multi.ReadMessages(p.raw)
	if err != nil {
		w.fail("%v", err)
		return
	}
	m, n := list[0], w.nodes[p.to]
	switch from := w.nodeOf(m.From()); {
	case !n.up:
	case !m.Asks():
		before := w.shows(n)
		if len(n.copy.Obsolete(m)) > 0 {
			w.counts.repairs++
		}
		if n.copy.Take(m); before != w.shows(n) {
			w.say("%s takes an answer of n%d and has %s", n.name, from, w.shows(n))
		}
	case from >= 0:
		w.post(p.to, from, n.copy.Answer(m))
	}
}

func (w *world) shows(n *node) string {
	s := ""
	for _, key := range keys {
		if e := n.copy.Newest(key); e != nil {
			s += fmt.Sprintf("%s@%d:%t ", key, e.Number, e.Deleted)
		}
	}
	return s + fmt.Sprint(n.copy.Have())
}

func (w *world) forget(i int) {
	n := w.nodes[i]
	before := w.shows(n)
	had := 0
	for _, key := range keys {
		if n.copy.Newest(key) != nil {
			had++
		}
	}
	n.copy.Forget(w.now(n))
	for _, key := range keys {
		if n.copy.Newest(key) != nil {
			had--
		}
	}
	if had > 0 {
		w.counts.forgotten += had
		w.say("%s forgets; it had %s and has %s", n.name, before, w.shows(n))
	}
}

// propose sends what the shard's leader wants to change, if anything.
func (w *world) propose(i int) bool {
	n := w.nodes[i]
	c, due := n.copy.Next()
	if !due {
		return false
	}
	if w.sync(i); c.Drop != 0 {
		// A store that was given up returns too late unless the leader has heard of its return.
		isGivenUp := func(m multi.Member) bool { return m.Store == c.Drop && m.Lost }
		if w.nodeOf(c.Drop) < 0 || slices.ContainsFunc(n.members, isGivenUp) {
			w.lost = true
		}
	}
	w.say("%s proposes %+v", n.name, c)
	w.net = append(w.net, parcel{command: fsm.ChangeReplicas{Keyspace: "k", By: n.store, Changes: []fsm.ReplicaChange{c}}})
	return true
}

// clean writes the shard again, and drops what the log does not need any more.
func (w *world) clean(i int) {
	n := w.nodes[i]
	if !n.copy.Clean() {
		return
	}
	w.sync(i)
	var needs replica.Needs
	for at, note := range n.notes {
		_ = multi.ReadNotes(note, func(_ replica.ID, ch multi.Change) error {
			needs = ch.After(needs, uint64(n.first+at+1))
			return nil
		})
	}
	keep := n.end()
	if needs.Oldest() != 0 {
		keep = int(needs.Oldest()) - 1
	}
	if keep -= w.r.IntN(keep - n.first + 1); keep > n.first { // other shards may need older records
		n.notes, n.first = slices.Clone(n.notes[keep-n.first:]), keep
		n.tail = n.end() // the store notices if a shortened log loses what replaced its beginning
		w.counts.cleaned++
	}
	w.checkReplay(n)
}

// checkReplay compares the values of a node with those that a restart would give it.
func (w *world) checkReplay(n *node) {
	restarted := *n
	w.load(&restarted)
	for _, key := range keys {
		a, b := n.copy.Newest(key), restarted.copy.Newest(key)
		if live(a) != live(b) || (live(a) && a.Number != b.Number) {
			w.fail("%s has %v for %s, and its log %v", n.name, a, key, b)
		}
	}
}

// rest ends all faults, and lets every node do what it does then. All copies must become equal.
func (w *world) rest() {
	w.say("rest")
	w.net = nil
	if !slices.ContainsFunc(w.row().InSync, func(store uint64) bool { return w.nodeOf(store) >= 0 }) {
		w.over = true // as many disks as copies are lost: that is a loss, and said to be one
		return
	}
	for i, n := range w.nodes {
		if !n.up {
			w.start(i)
		}
	}
	w.exchange()
	w.settled()
}

// exchange lets all nodes talk and propose until nothing changes any more.
func (w *world) exchange() {
	for round, before := 0, -1; before != w.progress() && round < 100; round++ {
		before = w.progress()
		for i := range w.nodes {
			w.see(i, len(w.states)-1)
			w.sync(i)
		}
		for i := range w.nodes {
			for to := range w.nodes {
				for range 12 { // pieces
					if w.ask(i, to); len(w.net) == 0 {
						break
					}
					w.pass(0, false)
					if len(w.net) > 0 {
						w.pass(0, false)
					}
					if !w.nodes[i].copy.Lacks(w.nodes[to].store) {
						break
					}
				}
			}
		}
		for i := range w.nodes {
			if w.propose(i); len(w.net) > 0 {
				w.pass(0, false)
			}
		}
	}
}

// progress grows with everything that happens in a rest.
func (w *world) progress() int {
	n := len(w.states)
	for _, x := range w.nodes {
		n += x.end()
	}
	return n
}

// settled checks that the shard is where it should be, and the same everywhere.
func (w *world) settled() {
	row := w.row()
	var first *node
	for _, n := range w.nodes {
		if should := slices.Contains(row.Target, n.name); should != n.copy.Serves() || should != n.copy.TakesWrites() {
			w.fail("after a rest, %s does not serve as it should: %+v", n.name, row)
			return
		}
		if !n.copy.Serves() {
			continue
		}
		if first == nil {
			first = n
		}
		for _, key := range keys {
			a, b := first.copy.Newest(key), n.copy.Newest(key)
			if live(a) != live(b) || live(a) && a.Number != b.Number {
				w.fail("after a rest, %s has %v for %s, and %s %v", first.name, a, key, n.name, b)
			}
		}
	}
	w.isDamaged = false
	for _, key := range keys {
		e, best := first.copy.Newest(key), w.best[key]
		if !w.lost && (e == nil && !best.Deleted && w.deleted[key] < best.Number || e != nil && e.Number < best.Number) {
			w.fail("after a rest, %s is %v, and a client was told %v", key, e, best)
		}
		if delete(w.floor, key); e != nil {
			w.floor[key] = *e
			if w.lost {
				w.best[key] = *e
			}
		}
	}
	if w.lost { // what is there now is what clients can rely on
		for _, key := range keys {
			if first.copy.Newest(key) == nil {
				delete(w.best, key)
			}
		}
		w.lost = false
		for _, n := range w.nodes {
			n.image, n.tail = nil, n.end()
		}
	}
}

func live(e *replica.Entry) bool { return e.Live(0) }
