package scheduler

import (
	"context"
	"strconv"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// Kind is a kind of work that a key stores for a time.
type Kind struct {
	// Name is its noun in logs, metrics and reports.
	Name string
	// First comes before the positions of all its work.
	First entries.Position
	// IsInternal says that the work reaches no owner. It goes on during a pause, and after its group was deleted.
	IsInternal bool
	// IsTask says that the work runs without its key, and has slots and lanes of its own.
	IsTask bool
	// Holds, which may be nil, returns why work cannot be delivered now, or nil. Such work gets no job. It must not wait.
	Holds func(job Job) *durablekeys.Failure
	// Deliver tries the work once, and then deletes it or moves it to its next try. Work for an owner enters the [Queue] first.
	Deliver func(ctx context.Context, job Job) Result
}

// Job is one try of work that a search has found.
type Job struct {
	entries.Due
	Kind  *Kind
	Group string
	Shard replica.ID
	// Epoch is that of the shard's leader during the search.
	Epoch uint64
}

// Work returns the job as it waits in the queue of its key.
func (j Job) Work() Work {
	if j.Kind.IsTask { // the rules for a sender's slots would keep a key's tasks from running side by side
		task := j.Suffix + "/" + strconv.FormatUint(j.Shard.Keyspace, 10)
		return Work{
			Group: j.Group, Key: j.Key, Task: task, IsRetry: j.IsRetry, Kind: j.Kind.Name, Sender: task, Due: j.At, Since: j.At,
			HasTimedOut: j.HasTimedOut, IsSuspect: j.IsSuspect,
		}
	}
	return Work{
		Group: j.Group, Key: j.To, Kind: j.Kind.Name, Sender: j.Key, Due: j.At, Since: j.Position.Time(),
		HasTimedOut: j.HasTimedOut, IsSuspect: j.IsSuspect, IsLastChance: j.IsLastChance,
	}
}

// Result is how a job has ended.
type Result struct {
	// Delivered counts what has taken effect.
	Delivered int
	// Failure is nil unless a delivery has failed.
	Failure *durablekeys.Failure
	// IsHeld says that the work is still at its position, for the reason in Failure. See held.go.
	IsHeld bool
	// IsUnfinished says that the work may still be at its position, where it is searched again. An error implies that.
	IsUnfinished bool
	// Err is an error of Paceline, which is no failure of the program.
	Err error
}

// IsDeliverable reports whether a group's owners get scheduled work now. Otherwise it waits, and counts no failures.
func IsDeliverable(st *fsm.State, group string) bool {
	_, data, isDurable := st.DurableKeyspaces(group)
	return isDurable && !data.AlarmsPaused
}

// Cluster is what the package needs of the cluster.
type Cluster interface {
	State() *fsm.State
	// Now is the cluster's time.
	Now() time.Time
}
