package sim

import "github.com/pacelinehq/paceline/fsm"

// layoutChange is one stage of the tour that a keyspace makes through layouts.
type layoutChange struct {
	name string
	to   fsm.Layout
	// isSplit doubles the shards without a copy.
	isSplit bool
	// keepsShards says that some shards must stay as they are, without a copy.
	keepsShards bool
}

// layoutTour begins and ends with the layout of a new keyspace. Its boundaries and entries divide the keys of all clients.
func layoutTour() []layoutChange {
	hash := func(shards int) fsm.Layout { return fsm.Layout{Strategy: fsm.ByHash, Shards: shards} }
	ranges := func(splits ...string) fsm.Layout {
		return fsm.Layout{Strategy: fsm.ByRange, Shards: len(splits) + 1, Splits: splits}
	}
	directory := func(shards int, entries map[string]int) fsm.Layout {
		return fsm.Layout{Strategy: fsm.ByDirectory, Shards: shards, Directory: entries}
	}

	return []layoutChange{
		{name: "hash up", to: hash(32)},
		{name: "hash down", to: hash(16)},
		{name: "doubling", to: hash(32), isSplit: true},
		{name: "hash to uneven", to: hash(3)},
		{name: "uneven up", to: hash(20)},
		{name: "uneven down", to: hash(7)},
		{name: "uneven to a power of two", to: hash(16)},
		{name: "hash to range", to: ranges("f", "key-1", "p")},
		{name: "range up", to: ranges("f", "h", "key-1", "p"), keepsShards: true},
		{name: "range boundary moved", to: ranges("f", "h", "key-2", "p"), keepsShards: true},
		{name: "range down", to: ranges("f", "key-2", "p"), keepsShards: true},
		{name: "range to directory", to: directory(16, map[string]int{"key-0-*": 1, "a/*": 1})},
		{name: "directory entry added", to: directory(16, map[string]int{"key-0-*": 1, "a/*": 1, "key-1-*": 2, "b/*": 2})},
		{name: "directory entry moved", to: directory(16, map[string]int{"key-0-*": 3, "a/*": 1, "key-1-*": 2, "b/*": 3}), keepsShards: true},
		{name: "directory up", to: directory(20, map[string]int{"key-0-*": 19, "a/*": 1, "key-1-*": 2, "b/*": 3})},
		{name: "directory down", to: directory(16, map[string]int{"key-1-*": 2})},
		{name: "directory to hash", to: hash(keyspaceShards)},
	}
}

// LayoutChanges names the changes of the layout that [RunReshards] makes in turn.
func LayoutChanges() (names []string) {
	for _, change := range layoutTour() {
		names = append(names, change.name)
	}
	return names
}
