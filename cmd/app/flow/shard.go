package flow

import (
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/internal/clockoffset"
	"github.com/pacelinehq/paceline/sharding/logged"
)

// shard has all entries of a group, and implements [entries.Shard] and [entries.Searchable]. Nothing in it expires.
// As in a node's store, Get sees the writes of the running step, and a scan does not.
type shard struct {
	// names are sorted.
	names  []string
	values map[string]value
	// writes are those of the running step. A deletion is nil.
	writes map[string]*value
}

func newShard() *shard { return &shard{values: map[string]value{}, writes: map[string]*value{}} }

// commit stores the writes of the running step.
func (s *shard) commit() {
	for name, v := range s.writes {
		n, exists := slices.BinarySearch(s.names, name)
		switch {
		case v != nil && !exists:
			s.names = slices.Insert(s.names, n, name)
		case v == nil && exists:
			s.names = slices.Delete(s.names, n, n+1)
		}

		delete(s.values, name)
		if v != nil {
			s.values[name] = *v
		}
	}
}

// Get implements [entries.Shard].
func (s *shard) Get(name string) (string, bool) {
	written, isWritten := s.writes[name]
	switch {
	case written != nil:
		return written.text, true
	case isWritten:
		return "", false
	}

	v, exists := s.values[name]
	return v.text, exists
}

// ScanLazily implements [entries.Shard].
func (s *shard) ScanLazily(from, prefix string, yield func(string, entries.LazyValue) bool) {
	first, _ := slices.BinarySearch(s.names, from)
	for _, name := range s.names[first:] {
		if !strings.HasPrefix(name, prefix) || !yield(name, s.values[name]) {
			return
		}
	}
}

// ScanBackward implements [entries.Shard].
func (s *shard) ScanBackward(before, prefix string, yield func(string, entries.LazyValue) bool) {
	for _, name := range s.within(logged.Span{From: prefix, Before: before, IsReverse: true}) {
		if !yield(name, s.values[name]) {
			return
		}
	}
}

// within returns the names of a span, in its order.
func (s *shard) within(span logged.Span) []string {
	first, _ := slices.BinarySearch(s.names, span.From)
	end, _ := slices.BinarySearch(s.names, span.Before)
	names := slices.Clone(s.names[first:max(first, end)])
	if span.IsReverse {
		slices.Reverse(names)
	}
	return names
}

// Scan implements [entries.Shard].
func (s *shard) Scan(from, prefix string, yield func(name, value string) bool) {
	s.ScanLazily(from, prefix, func(name string, v entries.LazyValue) bool { return yield(name, v.Read()) })
}

// ScanNames implements [entries.Searchable].
func (s *shard) ScanNames(from string, yield func(name string, isDeleted bool) bool) {
	s.ScanLazily(from, "", func(name string, _ entries.LazyValue) bool { return yield(name, false) })
}

// Compare implements [entries.Shard].
func (s *shard) Compare(name string, other []byte) (size int, exists, isEqual bool) {
	text, exists := s.Get(name)
	return len(text), exists, exists && text == string(other)
}

// Put implements [entries.Shard].
func (s *shard) Put(name, text string) { s.PutUntil(name, text, 0) }

// PutUntil implements [entries.Shard].
func (s *shard) PutUntil(name, text string, expires int64) { s.writes[name] = &value{text, expires} }

// Delete implements [entries.Shard].
func (s *shard) Delete(name string) { s.writes[name] = nil }

// ClockOffset implements [entries.Shard].
func (*shard) ClockOffset() (none clockoffset.Offset) { return none }

// ReceiptLimit implements [entries.Shard].
func (*shard) ReceiptLimit() int { return 0 }

// IsFull implements [entries.Shard].
func (*shard) IsFull() bool { return false }

// value implements [entries.LazyValue].
type value struct {
	text    string
	expires int64
}

// Size implements [entries.LazyValue].
func (v value) Size() int { return len(v.text) }

// Expires implements [entries.LazyValue].
func (v value) Expires() int64 { return v.expires }

// IsLost implements [entries.LazyValue].
func (value) IsLost() bool { return false }

// Read implements [entries.LazyValue].
func (v value) Read() string { return v.text }
