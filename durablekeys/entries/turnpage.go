package entries

import (
	"slices"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/sharding/logged"
)

// A turn reads more of its key's values in the state that Begin has found. That state is the shard itself after
// [Turn.Recheck], a snapshot of the shard, or a view that has all values.

// ReadPage returns the values that a query selects among entries from the moment of the view.
func (t *Turn) ReadPage(values Values, v *View, q durablekeys.Query) (durablekeys.Details, error) {
	k := key{name: HeadName(t.Key), head: v.head}
	if err := k.read(values, q); err != nil {
		return durablekeys.Details{}, err
	}
	return DecodeResponse(t.Key, k.result.Response)
}

// ValuesIn returns the values of a view as entries. They are all of the key's if [View.IsWhole] holds.
func (t *Turn) ValuesIn(v *View) Values {
	k := key{name: HeadName(t.Key), head: v.head}
	prefix := k.valueName("")
	return Scanner(func(span logged.Span, yield func(string, LazyValue) bool) {
		first, _ := v.search(span.From[len(prefix):])
		end, _ := v.search(span.Before[len(prefix):])
		selected := v.Values[first:max(first, end)]
		inOrder := slices.All(selected)
		if span.IsReverse {
			inOrder = slices.Backward(selected)
		}

		for _, value := range inOrder {
			if !yield(prefix+value.Name, loadedValue(value.JSON)) {
				return
			}
		}
	})
}

// Scanner implements [Values] with a function that yields the entries of a span.
type Scanner func(span logged.Span, yield func(name string, value LazyValue) bool)

// Get implements [Values].
func (scan Scanner) Get(name string) (text string, exists bool) {
	scan(logged.Span{From: name, Before: name + "\x00"}, func(_ string, value LazyValue) bool {
		text, exists = value.Read(), true
		return false
	})
	return text, exists
}

// ScanLazily implements [Values].
func (scan Scanner) ScanLazily(from, prefix string, yield func(string, LazyValue) bool) {
	scan(logged.Span{From: from, Before: prefix + pastNames}, yield)
}

// ScanBackward implements [Values].
func (scan Scanner) ScanBackward(before, prefix string, yield func(string, LazyValue) bool) {
	scan(logged.Span{From: prefix, Before: before, IsReverse: true}, yield)
}

// loadedValue implements [LazyValue] for a value in memory.
type loadedValue string

func (v loadedValue) Size() int    { return len(v) }
func (loadedValue) Expires() int64 { return 0 }
func (loadedValue) IsLost() bool   { return false }
func (v loadedValue) Read() string { return string(v) }
