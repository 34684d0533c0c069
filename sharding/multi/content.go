package multi

import (
	"cmp"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/pacelinehq/paceline/sharding/keytree"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// content is what a disk holds of a shard: all writes up to some marks, and no others. It changes by changes only, which the
// log has, so that a restart gives the same content.
type content struct {
	keys *keytree.Tree
	// have says up to where the writes of each origin are here.
	have marks
	// me is this copy as an origin; zero before its first write.
	me Origin
	// clock is the highest that was seen.
	clock replica.Number
	// forgot says up to where the deletions of each origin may be forgotten, here or by a copy that has filled this one.
	forgot marks
	// next has writes that have come in pieces. They count when the last piece is there.
	next []*Entry
	// began is what the marks were when the first of these pieces came.
	began marks
	// recent has what has come since the marks were as in since, so that others get it without a look at all keys.
	recent      []*Entry
	recentBytes int
	since       marks

	bytes          int
	values         int // with those that have expired
	expiring       int // of the values
	tombstoneBytes int
	nextBytes      int

	// sum is that of the values that are live at the cutoff, a cluster time. See [digest].
	sum    uint64
	cutoff int64
}

func newContent() content { return content{keys: keytree.New()} }

// kind says what a change does.
type kind byte

const (
	// put adds writes.
	put kind = iota + 1
	// begin has the first of many writes that count together, and add has more of them.
	begin
	add
	// whole lets them count.
	whole
	// again does so as well. They are all that there is, so the older records of the log can go.
	again
	// drop deletes everything.
	drop
	// expire forgets the entries up to a horizon that are dead at a time. Without a horizon, see [forgotten].
	expire
)

// Change is one step of a shard's content.
type Change struct {
	kind    kind
	me      Origin // zero unless this copy is the origin
	have    marks  // up to where everything is there after the change
	entries []*Entry
	// horizon and now are those of expire.
	horizon replica.Number
	now     int64
}

// forgotten returns the change that records a horizon for the origins of some marks, and forgets nothing. Its marks are zero and
// the horizon stands in the place of the time, so that it has no effect on release 0.5.0.
func forgotten(origins marks, horizon replica.Number) Change {
	return Change{kind: expire, have: origins.at(0), now: int64(horizon)}
}

// After returns which records of the log a shard needs after a change that a record has.
func (ch Change) After(n replica.Needs, record uint64) replica.Needs {
	n.Table = cmp.Or(n.Table, record)
	switch ch.kind {
	case begin:
		n.Copy = record
	case whole:
		n.Copy = 0
	case again:
		if n.Copy != 0 { // else its beginning is gone, and a later one has taken its place
			n = replica.Needs{Table: n.Copy}
		}
	case drop:
		n = replica.Needs{}
	}
	return n
}

func (c *content) apply(ch Change) {
	switch ch.kind {
	case begin:
		c.next = slices.Clone(ch.entries)
		c.nextBytes = sizeOf(ch.entries)
		c.began = c.have
		return
	case add:
		c.next = append(c.next, ch.entries...)
		c.nextBytes += sizeOf(ch.entries)
		return
	case drop:
		cutoff := c.cutoff
		*c = newContent()
		c.cutoff = cutoff
		return
	case again:
		c.forgetOmitted()
	case expire:
		if ch.horizon == 0 {
			c.forgot = c.forgot.with(ch.have.at(replica.Number(ch.now)))
			return
		}
		c.forgot = c.forgot.with(ch.have.at(ch.horizon))
		c.forgetDead(ch.horizon, ch.now)
		ch.kind = put // for the marks, which keep a repeated write from bringing back what is forgotten
	}
	list := ch.entries
	if ch.kind != put {
		list, c.next = append(c.next, list...), nil
		c.nextBytes = 0
		c.began = nil
	}
	for _, e := range list {
		// A write that was here before may have been deleted since, and the deletion forgotten.
		if ch.kind == again || e.Number > c.have.of(e.Origin) {
			c.merge(e)
		}
	}
	c.have = c.have.with(ch.have)
	for _, k := range ch.have {
		c.clock = max(c.clock, k.clock)
	}
	if ch.me != (Origin{}) {
		c.me = ch.me
	}
	if ch.kind != put {
		c.forgetOrder()
	}
}

// forgetOmitted drops the entries that were here before the shard was written anew, and whose keys the pieces omit.
// A shortened log may have a write without the deletion that came before it and won.
func (c *content) forgetOmitted() {
	for _, e := range c.omitted(c.next, c.began) {
		c.forget(e)
	}
}

// omitted returns the entries that some marks cover, and whose keys are missing from a sorted list.
func (c *content) omitted(list []*Entry, have marks) (omitted []*Entry) {
	byKey := func(e *Entry, key string) int { return cmp.Compare(e.Key, key) }

	c.keys.Ascend("", func(r keytree.Ref) bool {
		e := unpack(r)
		_, isListed := slices.BinarySearchFunc(list, e.Key, byKey)
		if !isListed && e.Number <= have.of(e.Origin) {
			omitted = append(omitted, e)
		}
		return true
	})
	return omitted
}

// hasForgottenMore reports whether a copy with some marks may lack deletions that are forgotten here.
func (c *content) hasForgottenMore(have marks) bool {
	return slices.ContainsFunc(c.forgot, func(k mark) bool { return have.of(k.Origin) < min(k.clock, c.have.of(k.Origin)) })
}

// merge adds a write, unless there is a later one of the key.
func (c *content) merge(e *Entry) {
	packed := e.packed()
	isSet := c.keys.Set(&packed, func(r keytree.Ref) bool {
		old := header(r)
		if !e.later(&old) {
			return false
		}

		c.count(&old, EntryOverhead+r.Length(), -1)
		return true
	})

	if isSet {
		c.count(e, size(e), 1)
		c.recent, c.recentBytes = append(c.recent, e), c.recentBytes+size(e)
	}
}

// forgetOrder frees what is kept for others that lack a little. Those who lack more get it by a walk over all keys.
func (c *content) forgetOrder() { c.recent, c.recentBytes, c.since = nil, 0, c.have }

// newest returns the entry of a key; nil if there is none.
func (c *content) newest(key string) *Entry {
	r, found := c.keys.Get(key)
	if !found {
		return nil
	}
	return unpack(r)
}

// isNewest reports whether a write is still the entry of its key.
func (c *content) isNewest(e *Entry) bool {
	r, found := c.keys.Get(e.Key)
	return found && replica.Number(r.Number()) == e.Number && header(r).Origin == e.Origin
}

func (c *content) forget(e *Entry) {
	c.keys.Delete(e.Key)
	c.count(e, size(e), -1)
}

// size is what an entry takes in memory.
func size(e *Entry) int { return EntryOverhead + len(e.Key) + len(e.Value) }

// count notes that an entry of some size was added, or removed (-1).
func (c *content) count(e *Entry, size, n int) {
	c.bytes += n * size
	if e.Deleted {
		c.tombstoneBytes += n * size
		return
	}
	c.values += n
	if e.At != 0 {
		c.expiring += n
	}
	if e.Live(c.cutoff) {
		c.sum += uint64(n) * scramble(e)
	}
}

// walkOver returns the next entries that somebody lacks, behind a key, and whether there are more.
func walkOver(keys *keytree.Tree, behind string, lacks func(Origin, replica.Number) bool, most replica.Limits) (list []*Entry, more bool) {
	bytes := 0
	keys.Ascend(behind+"\x00", func(r keytree.Ref) bool { // the first key that can follow
		if h := header(r); !lacks(h.Origin, h.Number) {
			return true
		}
		if len(list) == most.Entries || bytes > most.Bytes {
			more = true
			return false
		}

		e := unpack(r)
		list, bytes = append(list, e), bytes+size(e)
		return true
	})
	return list, more
}

func lacksAll(Origin, replica.Number) bool { return true }

// AppendNote encodes a change of a shard for the log.
func AppendNote(b []byte, shard replica.ID, ch Change) []byte {
	b = binary.AppendUvarint(binary.AppendUvarint(b, shard.Keyspace), uint64(shard.Shard))
	b = appendOrigin(append(b, byte(ch.kind)), ch.me)
	b = appendEntries(appendMarks(b, ch.have), ch.entries)
	if ch.kind == expire {
		b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(ch.horizon)), uint64(ch.now))
	}
	return b
}

// ReadNotes decodes what [AppendNote] has made.
func ReadNotes(b []byte, take func(replica.ID, Change) error) error {
	for r := (reader{replica.Reader{B: b}}); len(r.B) > 0; {
		id := replica.ID{Keyspace: r.Uint(), Shard: int(r.Uint())}
		ch := Change{kind: kind(r.Uint()), me: r.origin(), have: r.marks(), entries: r.entries()}
		if ch.kind == expire {
			ch.horizon, ch.now = replica.Number(r.Uint()), int64(r.Uint())
		}
		if r.Bad || ch.kind < put || ch.kind > expire {
			return errors.New("cannot decode shard change")
		}
		if err := take(id, ch); err != nil {
			return err
		}
	}
	return nil
}
