// Package table has the copy-on-write tables of the replicated state, and the journal of their
// changes. It is internal, so that only commands can write a row.
package table

import (
	jsonv2 "encoding/json/v2"
	"fmt"
	"iter"
	"strings"

	"github.com/tidwall/btree"
	"github.com/zeebo/xxh3"

	"github.com/pacelinehq/paceline/fsm/types"
)

// Table is an ordered, immutable set of rows of one noun. The tables of one
// state never change: a transaction works on copies that share structure
// with it (a copy-on-write B-tree). All methods are safe for concurrent use.
//
// Rows must not be modified by readers. Tables of nouns that are many and
// seldom read are kept encoded (see [Spec].Encoded): a row then costs the
// bytes of its JSON, and each read decodes a fresh copy.
type Table[T any] struct{ typed[*T] }

// typed has the methods of a [Table] whose rows have the pointer type P. Go compiles generic code once for all pointer types,
// but once for each struct type, and it does so in each package that sees the state. See DESIGN.md before you add a method.
type typed[P any] struct{ table }

// table is a [Table] whatever its noun. It is not generic because Go compiles the methods
// of a generic type, and those of its B-tree, again for each noun in each package that sees the state.
type table struct {
	spec *rowSpec
	rows *btree.Map[string, *row] // a pointer, because each entry copies the State
	sum  uint64
	// owner is the generation of the state that may change this version of
	// the table in place; see own.
	owner uint64
}

// degree is the least number of children of a node of the tree. Each change copies the nodes on the way to its
// row: small ones make that cheap (BenchmarkScatteredWrites). Smaller ones than these fragment the heap; see DESIGN.md.
const degree = 12

// New returns an empty table. revision returns the field in which a row carries the number
// of its last change, or nil.
func New[T any](spec *Spec[T], revision func(row any) *uint64) Table[T] {
	rows := &rowSpec{
		name: spec.Name, noun: spec.Noun, encoded: spec.Encoded, private: spec.Private, archive: spec.Archive, hashed: spec.Hashed,
		key: func(v any) string { return spec.Key(v.(*T)) }, empty: func() any { return new(T) }, revision: revision,
	}
	return Table[T]{typed[*T]{table{spec: rows, rows: btree.NewMap[string, *row](degree)}}}
}

// Rows is a [Table] that can be written, whatever its noun.
type Rows struct{ table }

// Of returns a table as its Rows.
func Of[T any](t *Table[T]) *Rows { return (*Rows)(&t.typed) }

// row is one entry: decoded rows carry value and sum, encoded rows raw only
// (their sum is the hash of raw, and is recomputed when the row goes).
type row struct {
	value    any // a pointer to the noun
	raw      string
	sum      uint64
	revision uint64 // that of the noun, known without decoding it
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

// rowSpec is a [Spec] whatever its noun. It is shared by every version of the table.
type rowSpec struct {
	name, noun                string
	encoded, private, archive bool
	key                       func(any) string
	hashed                    func(string) string
	empty                     func() any
	revision                  func(any) *uint64
}

// Get returns the row with a key. The row must not be modified.
func (t *typed[P]) Get(key string) (P, bool) {
	v, ok := (*Rows)(t).Get(key).(P)
	return v, ok
}

// Has reports whether there is a row with a key, without decoding it.
func (t *table) Has(key string) bool {
	_, ok := t.rows.Get(key)
	return ok
}

// Lookup is Get with a [types.NotFound] error.
func (t *typed[P]) Lookup(key string) (P, error) {
	v, ok := t.Get(key)
	if !ok {
		return v, types.Missing(t.table.spec.noun, key)
	}
	return v, nil
}

// EncodedRow is a row of an encoded table as the table holds it.
type EncodedRow struct {
	JSON     string
	Revision uint64
}

// LookupEncoded is Lookup without decoding the row. It is for encoded tables only.
func (t *table) LookupEncoded(key string) (*EncodedRow, error) {
	r, ok := t.rows.Get(key)
	if !ok {
		return nil, types.Missing(t.spec.noun, key)
	}
	return &EncodedRow{JSON: r.raw, Revision: r.revision}, nil
}

// All yields every row in key order.
func (t *typed[P]) All() iter.Seq2[string, P] {
	return func(yield func(string, P) bool) { t.ascend("", "", yield) }
}

// From yields the rows whose key is pivot or greater, in key order.
func (t *typed[P]) From(pivot string) iter.Seq2[string, P] {
	return func(yield func(string, P) bool) { t.ascend(pivot, "", yield) }
}

// Prefix yields the rows whose key begins with prefix, in key order.
func (t *typed[P]) Prefix(prefix string) iter.Seq2[string, P] {
	return func(yield func(string, P) bool) { t.ascend(prefix, prefix, yield) }
}

// Backward yields the rows whose key begins with prefix, last key first.
func (t *typed[P]) Backward(prefix string) iter.Seq2[string, P] {
	return func(yield func(string, P) bool) { t.descend(prefix, yield) }
}

// Values yields every row in key order.
func (t *Rows) Values(yield func(any) bool) {
	t.rows.Scan(func(_ string, r *row) bool { return yield(t.spec.decode(r)) })
}

// Containing yields the rows of an encoded table whose JSON contains a text. It decodes no others.
func (t *Rows) Containing(text string) iter.Seq[any] {
	return func(yield func(any) bool) {
		t.rows.Scan(func(_ string, r *row) bool { return !strings.Contains(r.raw, text) || yield(t.spec.decode(r)) })
	}
}

// RowContains reports whether an encoded table has a row with a key whose encoded form contains a text.
func (t *Rows) RowContains(key, text string) bool {
	r, exists := t.rows.Get(key)
	return exists && strings.Contains(r.raw, text)
}

// ascend yields the rows from a key upward, as long as their keys begin with prefix. If it were inlined,
// its closure would be compiled for each noun; the same goes for descend.
//
//go:noinline
func (t *table) ascend[P any](from, prefix string, yield func(string, P) bool) {
	t.rows.Ascend(from, func(key string, r *row) bool {
		return strings.HasPrefix(key, prefix) && yield(key, t.spec.decode(r).(P))
	})
}

// descend yields the rows whose key begins with prefix, last key first.
//
//go:noinline
func (t *table) descend[P any](prefix string, yield func(string, P) bool) {
	t.rows.Descend(prefix+"\xff", func(key string, r *row) bool {
		return strings.HasPrefix(key, prefix) && yield(key, t.spec.decode(r).(P))
	})
}

// Keys returns the keys that begin with prefix, in order, without decoding a row.
func (t *table) Keys(prefix string) (keys []string) {
	t.rows.Ascend(prefix, func(key string, _ *row) bool {
		within := strings.HasPrefix(key, prefix)
		if within {
			keys = append(keys, key)
		}
		return within
	})
	return keys
}

// Get returns the row with a key, or nil.
func (t *Rows) Get(key string) any {
	if r, ok := t.rows.Get(key); ok {
		return t.spec.decode(r)
	}
	return nil
}

// Noun returns the word for a row in error messages.
func (t *Rows) Noun() string { return t.spec.noun }

// Name returns the table's name, as it appears in changes and snapshots.
func (t *table) Name() string { return t.spec.name }

// Len returns the number of rows.
func (t *table) Len() int { return t.rows.Len() }

// Digest returns the sum of the hashes of the rows.
func (t *table) Digest() uint64 { return t.sum }

// own makes t a version that the state of a generation may change, while other
// states that share its structure are read. It is called before each change,
// so that a transaction pays for the tables that it writes only. The tree's
// own Copy writes to the tree that it copies; it is given a header that
// nobody else has.
func (t *Rows) own(generation uint64) {
	if t.owner == generation {
		return
	}
	header := *t.rows
	t.rows, t.owner = header.Copy(), generation
}

// set stores a row and returns the one it replaces, or nil. Only a table that
// is owned may be changed.
func (t *Rows) set(key string, r *row) (old *row) {
	if at := strings.Index(r.raw, key); at >= 0 {
		key = r.raw[at:][:len(key)] // needs no memory of its own
	}
	prev, had := t.rows.Set(key, r)
	t.sum += t.spec.sumOf(key, r)
	if !had {
		return nil
	}
	t.sum -= t.spec.sumOf(key, prev)
	return prev
}

// remove deletes a row and returns it, or nil.
func (t *Rows) remove(key string) (old *row) {
	prev, had := t.rows.Delete(key)
	if !had {
		return nil
	}
	t.sum -= t.spec.sumOf(key, prev)
	return prev
}

// RecomputeDigest implements [Any].
func (t *Rows) RecomputeDigest() (sum uint64) {
	t.rows.Scan(func(key string, r *row) bool {
		sum += t.spec.hash(key, t.spec.text(r))
		return true
	})
	return sum
}

func (s *rowSpec) encode(key string, v any) *row {
	raw := s.marshal(v)
	if s.encoded {
		return &row{raw: raw, revision: s.revisionOf(v)}
	}
	return &row{value: v, sum: s.hash(key, raw), revision: s.revisionOf(v)}
}

func (s *rowSpec) revisionOf(v any) uint64 {
	if r := s.revision(v); r != nil {
		return *r
	}
	return 0
}

func (s *rowSpec) decode(r *row) any {
	if !s.encoded {
		return r.value
	}
	v := s.empty()
	if err := jsonv2.Unmarshal([]byte(r.raw), v); err != nil {
		// The words of a panic become a row of the quarantine: see Envelope.Open.
		panic(fmt.Sprintf("fsm: row of table %s does not decode", s.name))
	}
	return v
}

func (s *rowSpec) marshal(v any) string {
	raw, err := marshalRow(v)
	if err != nil {
		panic(fmt.Sprintf("fsm: row of table %s does not encode: %v", s.name, err))
	}
	return raw
}

func (s *rowSpec) text(r *row) string {
	if s.encoded {
		return r.raw
	}
	return s.marshal(r.value)
}

func (s *rowSpec) sumOf(key string, r *row) uint64 {
	if s.encoded {
		return s.hash(key, r.raw)
	}
	return r.sum
}

// hash mixes table, key and content, so that equal rows of different tables
// do not cancel out in the state's digest.
func (s *rowSpec) hash(key, raw string) uint64 {
	if s.hashed != nil {
		raw = s.hashed(raw)
	}
	return xxh3.HashStringSeed(raw, xxh3.HashStringSeed(key, xxh3.HashString(s.name)))
}
