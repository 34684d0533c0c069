package scheduler

import (
	"context"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// Store has the indexes of scheduled work, and the two steps of an alarm.
type Store interface {
	// Agenda gets a note when the store begins to lead a shard, and is woken when a keyspace changes.
	Agenda() *Agenda
	// FindDue is [entries.FindDue] in a shard. It finds nothing in one that the store does not lead. It does not wait, so the
	// work may not be committed.
	FindDue(shard replica.ID, from entries.Position, limit int) Found
	// FindTasks is FindDue for [entries.FindTasks].
	FindTasks(shard replica.ID, key string, from entries.Position, limit int) Found
	// CountPaused counts the paused keys in the shards that the store leads, by group.
	CountPaused() map[string]int
	// Ring begins the delivery of an alarm, which is zero if none is due. Settle records its outcome.
	Ring(ctx context.Context, t Target) (durablekeys.Alarm, error)
	Settle(ctx context.Context, t Target, o entries.Outcome) error
}

// Found is the result of one search.
type Found struct {
	Due []entries.Due
	// Next is where to go on; "" at the end of the index.
	Next entries.Position
	// Epoch is that of the shard's leader.
	Epoch uint64
}

// Target is a key in the keyspace, and under the leader, where its alarm was found. The store refuses it under any other:
// a restore or a recovery may have lost the handler's write, and then the handler's success must not clear the alarm.
type Target struct {
	Group, Key      string
	Keyspace, Epoch uint64
}
