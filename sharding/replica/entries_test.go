package replica_test

import (
	"github.com/pacelinehq/paceline/sharding/logged"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// inMemory completes a test's journal. It keeps no values, so the reads below cannot fail.
type inMemory struct{}

func (inMemory) Keeps(string, int) bool                  { return false }
func (inMemory) LastRecord() (record uint64, length int) { return 0, 0 }

func newestEntry(r *replica.Replica, key string) *replica.Entry {
	return entryIf(r.Items().Newest(key))
}

func committedEntry(r *replica.Replica, key string) *replica.Entry {
	return entryIf(r.Items().Committed(key))
}

func entryIf(i logged.Item, exists bool) *replica.Entry {
	if !exists {
		return nil
	}
	return replica.EntryOf(i, nil)
}

// scanValues yields the values of a frozen table, without its deletions.
func scanValues(f replica.Frozen, yield func(*replica.Entry) bool) {
	f.Items().Ascend("", func(i logged.Item) bool { return i.Deleted || yield(replica.EntryOf(i, nil)) })
}

func rebase(r *replica.Replica, epoch uint64) {
	_ = r.Items().Rebase(epoch, func([]logged.Item) error { return nil }) // only that function can fail
}
