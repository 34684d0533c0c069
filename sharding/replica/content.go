package replica

import (
	"encoding/binary"
	"errors"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
)

// content is what a disk holds of a shard: the table that counts, and beside it one that is
// still being built. It changes by changes only, which the log has, so that a restart gives
// the same content.
type content struct {
	table *table
	next  *table // nil unless a copy is under way
}

// kind says what a change does.
type kind byte

const (
	// put adds the next entries to the table.
	put kind = iota + 1
	// lead begins an epoch in which this replica leads.
	lead
	// begin starts a copy, on the part of a table up to a number.
	begin
	// add adds committed entries to the copy, in any order.
	add
	// follow adds the next entries to the copy.
	follow
	// count puts the copy in the place of the table.
	count
	// drop deletes everything.
	drop
	// split gives everything to the shards of a finer division.
	split
)

// origin is what a copy is built on.
type origin byte

const (
	nothing origin = iota
	ownTable
	lastCopy // an earlier copy that was not finished
)

// Change is one step of a shard's content.
type Change struct {
	kind    kind
	entries []*Entry
	// known is the number up to which everything is committed. With begin it is what the copy
	// keeps; with add it is there in the last change only.
	known  Number
	forgot Number
	epoch  uint64
	origin origin
	// division is that of the parts, with split, and parts is how many there are.
	division, parts int
	// following is how many bytes follow its note, if [ReadNotes] has read it.
	following int
}

// Entries returns those that the change adds, which may be deletions.
func (c Change) Entries() []*Entry { return c.entries }

// Without returns the change without the entries of some keys. c must not be used afterwards.
func (c Change) Without(keys map[string]bool) Change {
	c.entries = slices.DeleteFunc(c.entries, func(e *Entry) bool { return keys[e.Key] })
	return c
}

// Needs are the oldest records of the log that a shard needs: for its table, and for a copy that is
// under way. 0 stands for none.
type Needs struct{ Table, Copy uint64 }

// Oldest is the oldest record that is needed at all.
func (n Needs) Oldest() uint64 {
	if n.Table == 0 || n.Copy != 0 && n.Copy < n.Table {
		return n.Copy
	}
	return n.Table
}

// After returns what is needed after a change that a record has.
func (n Needs) After(c Change, record uint64) Needs {
	switch {
	case c.kind == begin && (c.origin == nothing || c.origin == ownTable && n.Table == 0):
		n.Copy = record
	case c.kind == begin && c.origin == ownTable:
		n.Copy = n.Table // and with lastCopy, what that needs
	case c.kind == count:
		n = Needs{Table: n.Copy}
	case c.kind == drop:
		n = Needs{}
	case (c.kind == put || c.kind == lead) && n.Table == 0:
		n.Table = record
	}
	return n
}

// apply makes a change.
func (c *content) apply(ch Change) {
	switch ch.kind {
	case put:
		for _, e := range ch.entries {
			c.table.put(e)
		}
		c.table.commit(ch.known)
		c.table.logged = max(c.table.logged, ch.known)
	case lead:
		c.table.epoch = ch.epoch
	case begin:
		switch ch.origin {
		case nothing:
			c.next = newTable()
		case ownTable:
			c.next = c.table.clone(ch.known)
		case lastCopy:
			c.next = c.next.clone(ch.known)
		}
		c.next.known = ch.known
	case add:
		for _, e := range ch.entries {
			c.next.place(e)
		}
		c.next.forgot = max(c.next.forgot, ch.forgot)
		if ch.known != 0 { // it is whole up to here
			c.next.known = max(c.next.known, ch.known)
			c.next.from = c.next.known
		}
	case follow:
		for _, e := range ch.entries {
			c.next.put(e)
		}
	case count:
		c.next.kept.setMark(c.table.kept.mark)
		c.table, c.next = c.next, nil
		c.table.commit(ch.known)
		c.table.logged = c.table.known
		c.table.epoch = ch.epoch
	case drop:
		c.table, c.next = newTable(), nil
	}
}

func appendChange(b []byte, c Change) []byte {
	b = append(b, byte(c.kind), byte(c.origin))
	for _, n := range []uint64{uint64(c.known), uint64(c.forgot), c.epoch} {
		b = binary.AppendUvarint(b, n)
	}
	b = AppendEntries(b, c.entries)
	if c.kind == split {
		b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(c.division)), uint64(c.parts))
	}
	return b
}

func (r *Reader) change() Change {
	if len(r.B) < 2 {
		r.Bad = true
		return Change{}
	}
	c := Change{kind: kind(r.B[0]), origin: origin(r.B[1])}
	r.B = r.B[2:]
	r.Bad = r.Bad || c.kind < put || c.kind > split
	c.known, c.forgot, c.epoch = Number(r.Uint()), Number(r.Uint()), r.Uint()
	c.entries = r.Entries()
	if c.kind == split {
		c.division, c.parts = int(r.Uint()), int(r.Uint())
		r.Bad = r.Bad || c.parts < 1 || c.parts > c.division || c.division > fsm.HashSlots
	}
	return c
}

// replay makes a change that the log has. Its beginning may be gone, and with it that of a copy. What is
// left of such a copy was replaced later.
func (c *content) replay(ch Change) (made bool) {
	if c.next == nil && (ch.kind == add || ch.kind == follow || ch.kind == count || ch.kind == begin && ch.origin == lastCopy) {
		return false
	}
	c.apply(ch)
	c.table.trim(c.table.known, 0) // after a restart, every follower begins with a copy
	return true
}

// AppendNote encodes a change of a shard for the log.
func AppendNote(b []byte, shard ID, c Change) []byte {
	b = binary.AppendUvarint(binary.AppendUvarint(b, shard.Keyspace), shard.Place())
	return appendChange(b, c)
}

// ReadNotes decodes what [AppendNote] has made.
func ReadNotes(b []byte, take func(ID, Change) error) error {
	for r := (Reader{B: b}); len(r.B) > 0; {
		id := IDAt(r.Uint(), r.Uint())
		c := r.change()
		if r.Bad {
			return errors.New("cannot decode shard change")
		}
		c.following = len(r.B)
		if err := take(id, c); err != nil {
			return err
		}
	}
	return nil
}
