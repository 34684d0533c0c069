package replica

import "slices"

// Forgot is the newest deletion that the replica has dropped.
func (r *Replica) Forgot() Number { return r.table.forgot }

// Known is the number up to which the replica knows everything to be committed.
func (r *Replica) Known() Number { return r.table.known }

// IsHello reports whether a message begins a copy.
func (m *Message) IsHello() bool { return m.kind == hello }

// HasKey reports whether a message has an entry of a key.
func (m *Message) HasKey(key string) bool {
	return slices.ContainsFunc(m.entries, func(e *Entry) bool { return e.Key == key })
}

// SpoilDigest gives a message a digest that no table has.
func (m *Message) SpoilDigest() { m.setDigest(2) }

func (m *Message) setDigest(digest Number) {
	if m.kind == tail || m.kind == extend {
		m.forgot = digest
	}
}

// PutNext gives an entry the next number, and adds it to the table. isCommitted commits the whole table.
func (r *Replica) PutNext(e *Entry, isCommitted bool) Number {
	e.Number = r.table.high() + 1
	r.table.put(e)
	if isCommitted {
		r.table.commit(e.Number)
	}
	return e.Number
}

// ReplaceByCopy replaces the table by a copy that begins with nothing, and has one entry.
func (r *Replica) ReplaceByCopy(e *Entry) {
	r.change(Change{kind: begin, origin: nothing})
	r.change(Change{kind: add, entries: []*Entry{e}, known: e.Number})
	r.change(Change{kind: count, known: e.Number})
}
