package store

import "github.com/pacelinehq/paceline/sharding/replica"

// values are what a store has of a shard: a replica that leads, or a copy to which all write.
type values interface {
	// Newest and Committed return the newest entry of a key, and the newest that is sure to stay.
	Newest(key string) (item, bool)
	Committed(key string) (item, bool)
	Scan(from string, yield func(item) bool)
	// ScanAll also yields deletions. ScanExpiring yields the newest values that expire, the soonest first.
	ScanAll(from string, yield func(item) bool)
	ScanExpiring(yield func(item) bool)
	// Values counts the newest values, including those that have expired.
	Values() int
}

// ledValues implements values for a shard with a leader.
type ledValues struct{ *replica.Replica }

func (v ledValues) Newest(key string) (item, bool) { return v.Items().Newest(key) }

func (v ledValues) Committed(key string) (item, bool) { return v.Items().Committed(key) }

func (v ledValues) Scan(from string, yield func(item) bool) { v.Items().Scan(from, yield) }

func (v ledValues) ScanAll(from string, yield func(item) bool) { v.Items().ScanAll(from, yield) }

func (v ledValues) ScanExpiring(yield func(item) bool) { v.Items().ScanExpiring(yield) }

// mergedValues implements values for a shard to which all replicas write. Those keep their values in memory.
type mergedValues struct{ *merged }

func (v mergedValues) Newest(key string) (item, bool) {
	e := v.merged.Newest(key)
	if e == nil {
		return item{}, false
	}
	return replica.ItemOf(e), true
}

func (v mergedValues) Committed(key string) (item, bool) { return v.Newest(key) }

func (v mergedValues) Scan(from string, yield func(item) bool) {
	v.merged.Scan(from, func(e *Entry) bool { return yield(replica.ItemOf(e)) })
}

func (v mergedValues) ScanAll(from string, yield func(item) bool) {
	v.merged.ScanAll(from, func(e *Entry) bool { return yield(replica.ItemOf(e)) })
}

func (v mergedValues) ScanExpiring(yield func(item) bool) {
	v.merged.ScanExpiring(func(e *Entry) bool { return yield(replica.ItemOf(e)) })
}
