package table

import (
	jsonv2 "encoding/json/v2"
	"fmt"
)

// Change is one row that a command wrote or removed. It holds the rows as
// their table does: a row of an encoded table is decoded only when somebody
// asks for it, which for most changes nobody does.
type Change struct {
	Table string
	Key   string

	spec          *rowSpec
	before, after *row // nil for no row
}

// Withheld reports whether the rows are of a table that is read from the state
// only: [Change.Old] and [Change.New] return nil.
func (c Change) Withheld() bool { return c.spec.private }

// Old returns the row that was replaced or removed, as a pointer to the noun;
// nil when there was none.
func (c Change) Old() any { return c.valueOf(c.before) }

// New returns the row that was written, as a pointer to the noun; nil when the
// row was removed.
func (c Change) New() any { return c.valueOf(c.after) }

func (c Change) valueOf(r *row) any {
	if r == nil || r == withheld {
		return nil
	}
	return c.spec.decode(r)
}

// OldRevision returns the revision of [Change.Old] without decoding it; 0 for none.
func (c Change) OldRevision() uint64 {
	if c.before == nil {
		return 0
	}
	return c.before.revision
}

// Created reports whether there was no such row before.
func (c Change) Created() bool { return c.before == nil }

// Removed reports whether there is no such row any more.
func (c Change) Removed() bool { return c.after == nil }

// withheld stands for a row that watchers are not shown.
var withheld = new(row)

// Withhold drops the rows of private tables from changes that will not be undone any more.
// Secrets and what clients keep in their sessions must not get into events. Changes are also kept
// for watchers long after their rows are gone, and an old tree of sessions would keep its pages.
func Withhold(changes []Change) {
	for k := range changes {
		c := &changes[k]
		if c.Withheld() && c.before != nil {
			c.before = withheld
		}
		if c.Withheld() && c.after != nil {
			c.after = withheld
		}
	}
}

// Journal is where a transaction counts and records its writes.
type Journal struct {
	// Generation is that of the state under change. It writes in place to the tables that it owns.
	Generation uint64
	Revision   *uint64
	Changes    *[]Change
}

// Record notes a change, which takes the next revision.
func (j Journal) Record(c Change) {
	*j.Revision++
	*j.Changes = append(*j.Changes, c)
}

// Put stores a row, stamps its revision, and records the change. The row must
// not be modified afterwards.
func (t *Rows) Put(j Journal, v any) {
	if r := t.spec.revision(v); r != nil && !t.spec.archive {
		*r = *j.Revision + 1
	}
	t.Amend(j, v)
}

// Amend is Put for a change that conditional writes must not notice: the row keeps the revision that it has.
func (t *Rows) Amend(j Journal, v any) {
	key := t.spec.key(v)
	j.Record(t.replace(j.Generation, key, t.spec.encode(key, v)))
}

// SetHashed stores a row that brings its own hash, and returns the change for [Journal.Record].
func (t *Rows) SetHashed(generation uint64, v any, sum uint64) Change {
	return t.replace(generation, t.spec.key(v), &row{value: v, sum: sum})
}

func (t *Rows) replace(generation uint64, key string, now *row) Change {
	t.own(generation)
	return Change{Table: t.spec.name, Key: key, spec: t.spec, before: t.set(key, now), after: now}
}

// Delete removes a row, if it is there, and records the change.
func (t *Rows) Delete(j Journal, key string) {
	if _, has := treeOf(t).Get(key); has {
		t.own(j.Generation)
		j.Record(Change{Table: t.spec.name, Key: key, spec: t.spec, before: t.remove(key)})
	}
}

// DeletePrefix removes every row whose key begins with prefix. It collects the
// keys first: a table must not be changed while it is walked.
func (t *Rows) DeletePrefix(j Journal, prefix string) {
	for _, key := range t.Keys(prefix) {
		t.Delete(j, key)
	}
}

// Any is what the machine and the snapshot need of a table, whatever its noun.
type Any interface {
	Name() string
	Digest() uint64
	// RecomputeDigest hashes every row again, to compare with the rolling Digest.
	RecomputeDigest() uint64
	// Undo puts back what a change replaced.
	Undo(Change)
	WriteRows(func(raw string) error) error
	// ReadRow stores a row of a snapshot, and records no change. If the snapshot is restored
	// through the log, live is the table that this one will replace; else it is nil.
	ReadRow(j Journal, live Any, raw []byte) error
}

// Named returns the table with a name, or nil.
func Named(tables []Any, name string) Any {
	for _, t := range tables {
		if t.Name() == name {
			return t
		}
	}
	return nil
}

// Undo implements [Any].
func (t *Rows) Undo(c Change) {
	if c.before == nil {
		t.remove(c.Key)
		return
	}
	t.set(c.Key, c.before)
}

// WriteRows implements [Any].
func (t *Rows) WriteRows(write func(raw string) error) (err error) {
	treeOf(t).Scan(func(_ string, r *row) bool {
		err = write(t.spec.text(r))
		return err == nil
	})
	return err
}

// ReadRow implements [Any]. The row keeps its revision only if the live one
// is the very same, so that no revision ever stands for two contents.
func (t *Rows) ReadRow(j Journal, live Any, raw []byte) error {
	v := t.spec.empty()
	var err error
	if live == nil {
		err = unmarshalExactly(raw, v) // the row must keep its hash
	} else {
		err = jsonv2.Unmarshal(raw, v) // a command: in every release, it turns an invalid byte into U+FFFD
	}
	if err != nil {
		return fmt.Errorf("row of table %s does not decode", t.spec.name)
	}
	key := t.spec.key(v)
	now := t.spec.encode(key, v)
	if r := t.spec.revision(v); live != nil && r != nil && !t.spec.archive {
		have, ok := treeOf(live.(*Rows)).Get(key)
		if !ok || t.spec.sumOf(key, have) != t.spec.sumOf(key, now) {
			*j.Revision++
			*r = *j.Revision
			now = t.spec.encode(key, v)
		}
	}
	t.replace(j.Generation, key, now)
	return nil
}
