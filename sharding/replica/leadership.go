package replica

import (
	"slices"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/logged"
)

// leadership is what the leader of a shard keeps, and loses with the epoch.
type leadership struct {
	r *Replica
	// committed is the commit number; it never falls. held is what the table had when this
	// store took over: nobody knows how much of that was acknowledged.
	committed, held Number
	count           uint64 // of the entries in this epoch
	copies          uint64
	followers       map[uint64]*progress
	// joining is a store whose join was proposed, with unknown outcome; 0 for none.
	joining uint64
	holds   bool     // it takes no writes until the row changes
	waiters []waiter // in the order of their numbers
}

// waiter is a write that waits until it is committed.
type waiter struct {
	number Number
	done   chan<- bool
}

// stage is how far a follower is.
type stage byte

const (
	absent    stage = iota
	greeted         // it is asked what it has
	copying         // it gets what is committed
	trailing        // it gets what came since
	streaming       // it gets new entries
)

// progress is what the leader knows of a follower.
type progress struct {
	stage       stage
	copy, piece uint64
	since       Number // what the copy is built on
	at          Number // what it shows
	frozen      *table // as it was committed then
	behind      string // the last key of it that has arrived
	next        string // the last key of the piece that is under way
	more        bool   // there are pieces after that one
	upTo        Number // everything up to here has arrived,
	sure        Number // and up to here is on disk,
	seen        uint64 // says an answer by this state
	told        Number // the commit number that the follower knows

	// These outlast a round of copying: what the next round would be built on, and whether the follower holds an old
	// table beside the copy.
	resumesAt Number
	replaces  bool
	// outrun is set once writes have come faster than the copy has carried them.
	outrun bool
}

// takeOver begins to lead. What the table holds is sent on, and nothing is read before all who
// are in sync have it.
func (r *Replica) takeOver() *leadership {
	l := &leadership{r: r, committed: r.table.known, held: r.table.high(), followers: map[uint64]*progress{}}
	if first := firstOf(r.row.Epoch); l.held > first { // it has led in this epoch before
		l.count = uint64(l.held - first)
	}
	return l
}

// end tells all who wait that the outcome is unknown.
func (l *leadership) end() {
	for _, w := range l.waiters {
		w.done <- false
	}
}

func (l *leadership) follower(store uint64) *progress {
	p := l.followers[store]
	if p == nil {
		p = &progress{}
		l.followers[store] = p
	}
	return p
}

// needed returns the stores that must have a write before it counts: all who are in sync, and one
// that may have joined.
func (l *leadership) needed() []uint64 {
	if inSync := l.r.row.InSync; l.joining == 0 {
		return inSync
	}
	return append(slices.Clone(l.r.row.InSync), l.joining)
}

// commit raises the commit number to what all who are needed have on disk.
func (l *leadership) commit() {
	n := l.r.sure
	for _, s := range l.needed() {
		if s != l.r.store {
			n = min(n, l.follower(s).sure)
		}
	}
	if n <= l.committed {
		return
	}
	l.committed = n
	l.r.table.commit(n)
	done := 0
	for ; done < len(l.waiters) && l.waiters[done].number <= n; done++ {
		l.waiters[done].done <- true
	}
	l.waiters = slices.Delete(l.waiters, 0, done)
	to := l.committed
	for _, p := range l.followers {
		if p.stage >= copying {
			to = min(to, p.upTo)
		}
	}
	l.r.trim(to)
}

// awaited returns the stores that are needed, and do not have the next entry on disk.
func (l *leadership) awaited() (list []uint64) {
	for _, s := range l.needed() {
		if s == l.r.store && l.r.sure <= l.committed || s != l.r.store && l.follower(s).sure <= l.committed {
			list = append(list, s)
		}
	}
	return list
}

// forget drops what is known of stores that the shard does not concern any more.
func (l *leadership) forget() {
	for s := range l.followers {
		if !l.r.concerns(s) && s != l.joining {
			delete(l.followers, s)
		}
	}
}

// write adds the next entries.
func (l *leadership) write(list []*Entry) {
	l.r.EndProvisional()
	for i, e := range list {
		l.count++
		e.Number, e.joined = firstOf(l.r.row.Epoch)+Number(l.count), i < len(list)-1
	}
	l.r.change(Change{kind: put, entries: list, known: l.committed})
}

func (l *leadership) wait(n Number, done chan<- bool) {
	if n <= l.committed {
		done <- true
		return
	}
	i := len(l.waiters)
	for i > 0 && l.waiters[i-1].number > n {
		i--
	}
	l.waiters = slices.Insert(l.waiters, i, waiter{n, done})
}

// message returns what a store should get next; nil while reads lacks a value of it.
func (l *leadership) message(to uint64, reads *logged.Reads) *Message {
	p, t := l.follower(to), l.r.table
	if p.stage >= trailing && p.upTo < t.from {
		p.outrun = p.outrun || p.stage == trailing
		p.stage = absent // the entries that it lacks are no longer kept: another round
	}
	if p.stage == absent {
		l.copies++
		*p = progress{stage: greeted, copy: l.copies, seen: p.seen, resumesAt: p.resumesAt, replaces: p.replaces, outrun: p.outrun}
	}
	m := &Message{
		kind: hello, shard: l.r.id, epoch: l.r.row.Epoch, from: l.r.store, to: to, copy: p.copy, piece: p.piece,
		since: p.since, at: p.at, upTo: p.upTo, commit: l.committed,
	}
	switch p.stage {
	case greeted:
		l.introduce(m)
	case copying:
		list, more := p.frozen.walk(p.behind, p.since, l.r.limits)
		entries, isComplete := entriesOf(list, reads)
		if !isComplete {
			return nil
		}

		m.kind, m.forgot = piece, p.frozen.forgot
		m.entries, p.more = entries, more
		m.last, p.next = !p.more, p.behind
		if n := len(m.entries); n > 0 {
			p.next = m.entries[n-1].Key
		}
	case trailing:
		m.kind = tail
		m.take(l.r.limits.cut(t.after(p.upTo)))
		m.last = m.upTo >= max(l.committed, l.held)
		p.outrun = p.outrun || !m.last
		t.seal(m)
	case streaming:
		m.kind, m.since = extend, p.upTo
		m.take(l.r.limits.cut(t.after(p.upTo)))
		t.seal(m)
	}
	return m
}

// hear takes a follower's answer.
func (l *leadership) hear(m *Message) {
	p := l.follower(m.from)
	if m.copy != p.copy {
		return
	}
	switch {
	case m.kind == ready && p.stage == greeted:
		l.r.EndProvisional()
		p.stage, p.since, p.at = copying, m.upTo, l.committed
		if p.since < l.r.table.forgot || m.upTo.epoch() < l.r.row.Alone {
			p.since = 0
		}
		p.frozen, p.upTo = l.r.table.clone(l.committed), max(p.at, p.since)
		p.resumesAt = p.at
		p.replaces = p.replaces || m.upTo != 0
	case m.kind == taken && p.stage == copying && m.piece == p.piece:
		p.piece++
		p.behind = p.next
		if !p.more {
			p.stage, p.frozen = trailing, nil
		}
	case m.kind == taken && p.stage == trailing && m.piece == p.piece:
		p.piece++
		p.upTo = m.upTo
	case m.kind == acked && p.stage >= copying:
		p.stage, p.frozen, p.upTo, p.told = streaming, nil, max(p.upTo, m.upTo), m.at
		p.resumesAt, p.replaces, p.outrun = 0, false, false
		if m.seen > p.seen || m.seen == p.seen && m.commit > p.sure {
			p.sure, p.seen = m.commit, m.seen
		}
	case m.kind == lost:
		p.stage = absent
	case m.kind == refused && !slices.Contains(l.needed(), m.from):
		// A full disk refuses for long. Until it takes a hello, no entries are sent again, and none are kept for it.
		delete(l.followers, m.from)
	}
	l.commit()
}

// mayJoin reports whether a store may join those in sync. It must have all that is committed and all
// that was there when the leader took over, and must say so by a state that knows the row which the
// change names: by an older one it may have deleted its replica.
func (l *leadership) mayJoin(store uint64) bool {
	p, row := l.follower(store), &l.r.row
	return l.joining == 0 && !slices.Contains(row.InSync, store) &&
		p.stage == streaming && p.sure >= max(l.committed, l.held) && p.seen >= row.Version
}

// join makes writes wait for a store, and returns the change that adds it.
func (l *leadership) join(store uint64) fsm.ReplicaChange {
	l.joining = store
	return fsm.ReplicaChange{Shard: l.r.id.Shard, Version: l.r.row.Version, Add: store, Seen: l.follower(store).seen}
}

// copying reports whether a follower needs what the table has now.
func (l *leadership) copying() bool {
	for _, p := range l.followers {
		if p.stage >= copying && p.upTo < l.committed {
			return true
		}
	}
	return false
}
