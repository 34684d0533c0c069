// Package plainshard has the methods of [entries.Shard] that a test's shard derives from its others, because it has all values
// in memory.
package plainshard

import (
	"slices"

	"github.com/pacelinehq/paceline/durablekeys/entries"
)

// Compare implements that method.
func Compare(s entries.Shard, name string, value []byte) (size int, exists, isEqual bool) {
	stored, exists := s.Get(name)
	return len(stored), exists, exists && stored == string(value)
}

// ScanLazily implements that method. expiries may be nil.
func ScanLazily(s entries.Shard, expiries map[string]int64, from, prefix string, yield func(string, entries.LazyValue) bool) {
	s.Scan(from, prefix, func(name, value string) bool { return yield(name, plainValue{value, expiries[name]}) })
}

// ScanBackward implements that method.
func ScanBackward(s entries.Shard, before, prefix string, yield func(string, entries.LazyValue) bool) {
	var names, values []string
	s.Scan(prefix, prefix, func(name, value string) bool {
		if name < before {
			names, values = append(names, name), append(values, value)
		}
		return name < before
	})

	for n, name := range slices.Backward(names) {
		if !yield(name, plainValue{text: values[n]}) {
			return
		}
	}
}

type plainValue struct {
	text    string
	expires int64
}

func (v plainValue) Size() int { return len(v.text) }

func (v plainValue) Expires() int64 { return v.expires }

func (plainValue) IsLost() bool { return false }

func (v plainValue) Read() string { return v.text }
