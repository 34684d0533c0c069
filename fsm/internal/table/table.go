// Package table has the copy-on-write tables of the replicated state, and the journal of their
// changes. It is internal, so that only commands can write a row.
package table

import (
	"iter"
	"strings"

	"github.com/pacelinehq/paceline/fsm/types"
)

// Table is an ordered, immutable set of rows of one noun. The tables of one
// state never change: a transaction works on copies that share structure
// with it (a copy-on-write B-tree). All methods are safe for concurrent use.
//
// Rows must not be modified by readers. Tables of nouns that are many and
// seldom read are kept encoded (see [Spec].Encoded): a row then costs the
// bytes of its JSON, and each read decodes a fresh copy.
//
// Every method has a type parameter of its own, which is always *T and which callers never write. Go compiles such a
// method only where it is called, but a plain or promoted one for each noun in each package that sees the state.
type Table[T any] struct {
	_    [0]*T // tells reflection the noun, and forbids a conversion to the table of another
	rows Rows
}

// Spec says what a table holds.
type Spec[T any] struct {
	Name    string // section name in snapshots, table name in changes
	Noun    string // the word in error messages
	Encoded bool
	Private bool // watchers are not shown its rows; see [Withhold]
	Archive bool // its rows keep the revision that they had elsewhere
	Key     func(*T) string
	// Hashed returns the part of a row's JSON that counts for the digest. If it is nil, all does.
	Hashed func(row string) string
}

// New returns an empty table. revision returns the field in which a row carries the number
// of its last change, or nil.
func New[T any](spec *Spec[T], revision func(row any) *uint64) Table[T] {
	return Table[T]{rows: newRows(&rowSpec{
		name: spec.Name, noun: spec.Noun, encoded: spec.Encoded, private: spec.Private, archive: spec.Archive, hashed: spec.Hashed,
		key: func(v any) string { return spec.Key(v.(*T)) }, empty: func() any { return new(T) }, revision: revision,
	})}
}

// Of returns a table as its Rows.
func Of[T any](t *Table[T]) *Rows { return &t.rows }

// Get returns the row with a key. The row must not be modified.
func (t *Table[T]) Get[_ *T](key string) (*T, bool) {
	v, ok := t.rows.Get(key).(*T)
	return v, ok
}

// Has reports whether there is a row with a key, without decoding it.
func (t *Table[T]) Has[_ *T](key string) bool { return t.rows.Has(key) }

// Lookup is Get with a [types.NotFound] error.
func (t *Table[T]) Lookup[_ *T](key string) (*T, error) {
	v, ok := t.rows.Get(key).(*T)
	if !ok {
		return nil, types.Missing(t.rows.Noun(), key)
	}
	return v, nil
}

// LookupEncoded is Lookup without decoding the row. It is for encoded tables only.
func (t *Table[T]) LookupEncoded[_ *T](key string) (*EncodedRow, error) {
	return t.rows.lookupEncoded(key)
}

// All yields every row in key order.
func (t *Table[T]) All[_ *T]() iter.Seq2[string, *T] {
	return func(yield func(string, *T) bool) {
		t.rows.ascend("", func(key string, r *row) bool { return yield(key, t.rows.spec.decode(r).(*T)) })
	}
}

// From yields the rows whose key is pivot or greater, in key order.
func (t *Table[T]) From[_ *T](pivot string) iter.Seq2[string, *T] {
	return func(yield func(string, *T) bool) {
		t.rows.ascend(pivot, func(key string, r *row) bool { return yield(key, t.rows.spec.decode(r).(*T)) })
	}
}

// Prefix yields the rows whose key begins with prefix, in key order.
func (t *Table[T]) Prefix[_ *T](prefix string) iter.Seq2[string, *T] {
	return func(yield func(string, *T) bool) {
		t.rows.ascend(prefix, func(key string, r *row) bool {
			return strings.HasPrefix(key, prefix) && yield(key, t.rows.spec.decode(r).(*T))
		})
	}
}

// Backward yields the rows whose key begins with prefix, last key first.
func (t *Table[T]) Backward[_ *T](prefix string) iter.Seq2[string, *T] {
	return func(yield func(string, *T) bool) {
		t.rows.descend(prefix, func(key string, r *row) bool {
			return strings.HasPrefix(key, prefix) && yield(key, t.rows.spec.decode(r).(*T))
		})
	}
}

// Keys returns the keys that begin with prefix, in order, without decoding a row.
func (t *Table[T]) Keys[_ *T](prefix string) []string { return t.rows.Keys(prefix) }

// Name returns the table's name, as it appears in changes and snapshots.
func (t *Table[T]) Name[_ *T]() string { return t.rows.Name() }

// Len returns the number of rows.
func (t *Table[T]) Len[_ *T]() int { return t.rows.Len() }

// Digest returns the sum of the hashes of the rows.
func (t *Table[T]) Digest[_ *T]() uint64 { return t.rows.Digest() }
