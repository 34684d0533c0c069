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

// Rows is a [Table] that can be written, whatever its noun.
type Rows struct {
	spec *rowSpec
	// opaqueTree is a *tree. If the field had that type, each package that sees the state would compile the
	// B-tree's generic methods again. So would one that inlined a method which uses the tree: hence go:noinline.
	opaqueTree any
	sum        uint64
}

// tree is one version of a table's rows.
type tree struct {
	rows btree.Map[string, *row]
	// owner is the generation of the state that may change this version in place; see own.
	owner uint64
}

// treeOf returns the B-tree of a table. It is not a method, because the signatures of methods are seen with their type.
func treeOf(t *Rows) *btree.Map[string, *row] { return &t.opaqueTree.(*tree).rows }

// degree is the least number of children of a node of the tree. Each change copies the nodes on the way to its
// row: small ones make that cheap (BenchmarkScatteredWrites). Smaller ones than these fragment the heap; see DESIGN.md.
const degree = 12

func newRows(spec *rowSpec) Rows {
	return Rows{spec: spec, opaqueTree: &tree{rows: *btree.NewMap[string, *row](degree)}}
}

// row is one entry: decoded rows carry value and sum, encoded rows raw only
// (their sum is the hash of raw, and is recomputed when the row goes).
type row struct {
	value    any // a pointer to the noun
	raw      string
	sum      uint64
	revision uint64 // that of the noun, known without decoding it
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

// Has reports whether there is a row with a key.
//
//go:noinline
func (t *Rows) Has(key string) bool {
	_, ok := treeOf(t).Get(key)
	return ok
}

// Len returns the number of rows.
//
//go:noinline
func (t *Rows) Len() int { return treeOf(t).Len() }

// EncodedRow is a row of an encoded table as the table holds it.
type EncodedRow struct {
	JSON     string
	Revision uint64
}

//go:noinline
func (t *Rows) lookupEncoded(key string) (*EncodedRow, error) {
	r, ok := treeOf(t).Get(key)
	if !ok {
		return nil, types.Missing(t.spec.noun, key)
	}
	return &EncodedRow{JSON: r.raw, Revision: r.revision}, nil
}

// Values yields every row in key order.
func (t *Rows) Values(yield func(any) bool) {
	treeOf(t).Scan(func(_ string, r *row) bool { return yield(t.spec.decode(r)) })
}

// Containing yields the rows of an encoded table whose JSON contains a text. It decodes no others.
func (t *Rows) Containing(text string) iter.Seq[any] {
	return func(yield func(any) bool) {
		treeOf(t).Scan(func(_ string, r *row) bool { return !strings.Contains(r.raw, text) || yield(t.spec.decode(r)) })
	}
}

// RowContains reports whether an encoded table has a row with a key whose encoded form contains a text.
func (t *Rows) RowContains(key, text string) bool {
	r, exists := treeOf(t).Get(key)
	return exists && strings.Contains(r.raw, text)
}

// ascend visits the rows from a key upward. The visitor decodes them, which saves a call for each row.
//
//go:noinline
func (t *Rows) ascend(from string, visit func(string, *row) bool) { treeOf(t).Ascend(from, visit) }

// descend visits the rows from the last one whose key begins with prefix downward.
//
//go:noinline
func (t *Rows) descend(prefix string, visit func(string, *row) bool) {
	treeOf(t).Descend(prefix+"\xff", visit)
}

// Keys returns the keys that begin with prefix, in order.
//
//go:noinline
func (t *Rows) Keys(prefix string) (keys []string) {
	treeOf(t).Ascend(prefix, func(key string, _ *row) bool {
		within := strings.HasPrefix(key, prefix)
		if within {
			keys = append(keys, key)
		}
		return within
	})
	return keys
}

// Get returns the row with a key, or nil.
//
//go:noinline
func (t *Rows) Get(key string) any {
	if r, ok := treeOf(t).Get(key); ok {
		return t.spec.decode(r)
	}
	return nil
}

// Noun returns the word for a row in error messages.
func (t *Rows) Noun() string { return t.spec.noun }

// Name returns the table's name, as it appears in changes and snapshots.
func (t *Rows) Name() string { return t.spec.name }

// Digest returns the sum of the hashes of the rows.
func (t *Rows) Digest() uint64 { return t.sum }

// own makes t a version that the state of a generation may change, while other
// states that share its structure are read. It is called before each change,
// so that a transaction pays for the tables that it writes only. The tree's
// own Copy writes to the tree that it copies; it is given a header that
// nobody else has.
func (t *Rows) own(generation uint64) {
	shared := t.opaqueTree.(*tree)
	if shared.owner == generation {
		return
	}
	header := shared.rows
	t.opaqueTree = &tree{rows: *header.Copy(), owner: generation}
}

// set stores a row and returns the one it replaces, or nil. Only a table that
// is owned may be changed.
func (t *Rows) set(key string, r *row) (old *row) {
	if at := strings.Index(r.raw, key); at >= 0 {
		key = r.raw[at:][:len(key)] // needs no memory of its own
	}
	prev, had := treeOf(t).Set(key, r)
	t.sum += t.spec.sumOf(key, r)
	if !had {
		return nil
	}
	t.sum -= t.spec.sumOf(key, prev)
	return prev
}

// remove deletes a row and returns it, or nil.
func (t *Rows) remove(key string) (old *row) {
	prev, had := treeOf(t).Delete(key)
	if !had {
		return nil
	}
	t.sum -= t.spec.sumOf(key, prev)
	return prev
}

// RecomputeDigest implements [Any].
func (t *Rows) RecomputeDigest() (sum uint64) {
	treeOf(t).Scan(func(key string, r *row) bool {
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
