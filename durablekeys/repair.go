package durablekeys

import (
	"context"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// The limits of repairs (ADR 130).
const (
	// One repair has at most MaxPartValues values, whose names and JSON take at most MaxPart bytes. A larger key is replaced in parts.
	MaxPartValues = 256
	MaxPart       = MaxName + MaxValue
	// MaxRepairs is the number of repairs in one call, and MaxRepairID the length of an ID.
	MaxRepairs  = 256
	MaxRepairID = 64
	// RepairTTL is for how long a repair can be repeated without further effect.
	RepairTTL = 5 * time.Minute
)

// Action is what a repair does.
type Action string

const (
	// Set writes values, and deletes those without JSON.
	Set Action = "set"
	// Stage stores a part of a key's new values, where nothing reads them.
	Stage Action = "stage"
	// Replace has the last part, or the only one. It gives the key those values, an alarm and index entries in the place of all that it had.
	Replace Action = "replace"
	// Delete removes a key's values, alarm and index entries, and empties the responses in its receipts.
	Delete Action = "delete"
	// Erase is Delete, and then records the key's hash, so that a restore leaves the key out.
	Erase Action = "erase"
	// RingAlarm makes the alarm due now, also if it is parked.
	RingAlarm Action = "ring-alarm"
	// CancelAlarm removes the alarm.
	CancelAlarm Action = "cancel-alarm"
	// RetryMessages makes the key's failing messages due now, also those that are parked.
	RetryMessages Action = "retry-messages"
	// DiscardMessages deletes waiting messages. None of them takes effect after its success.
	DiscardMessages Action = "discard-messages"
	// Pause holds the scheduled work that a key would get, until Resume.
	Pause Action = "pause"
	// Resume ends a pause.
	Resume Action = "resume"
	// RetryTasks makes the tasks and results due that wait after a failure.
	RetryTasks Action = "retry-tasks"
	// CancelTasks ends tasks with the error "cancelled".
	CancelTasks Action = "cancel-tasks"
	// DiscardTasks deletes tasks and results, so that the key gets none.
	DiscardTasks Action = "discard-tasks"
	// RetryClosings makes the key's failing closing turns due now.
	RetryClosings Action = "retry-closings"
	// DiscardClosings deletes closing turns.
	DiscardClosings Action = "discard-closings"
)

// Deletes reports whether the action deletes a key whole.
func (a Action) Deletes() bool { return a == Delete || a == Erase }

// ErrForgottenErasures refuses to restore a group's keys from a backup that is older than the record of erasures.
func ErrForgottenErasures(backup, group string) error {
	return fsm.Errorf(fsm.Conflict, "backup", backup, "is older than the erasures that this cluster remembers, so group %s could get erased keys back", group).
		WithHint("use a newer backup; or add --include-erased, and erase those keys again afterwards")
}

// Repair is an operator's change of a key.
type Repair struct {
	Key    string
	Action Action
	// ID makes a repair safe to repeat. The parts of a replacement share one.
	ID string
	// IfRevision, unless it is nil, is the revision that the key must have. 0 stands for a key without values or alarm.
	IfRevision *uint64

	Values []Value
	// Part counts the earlier parts of a replacement, and Alarm is its alarm; zero for none.
	Part  int
	Alarm time.Time
	// Index has all index entries of a replacement. Their Key is ignored.
	Index []IndexEntry
	// To and Message, unless they are "", select messages by their receiver and their ID. Message also selects a task or a listener.
	To, Message string
	// ToGroup is that receiver's group; "" for the key's own.
	ToGroup string
}

// Repaired is the outcome of a repair.
type Repaired struct {
	// Revision is the key's after the repair.
	Revision uint64
	// Messages counts those that were retried or discarded. HasMore says that another such repair may find more.
	Messages int
	HasMore  bool
	// Err has the kind StaleRevision if the condition was false. Only the kind UnknownOutcome may follow a repair that takes effect.
	Err error
}

// Repairer changes durable keys for operators.
type Repairer interface {
	Sizer
	// Repair makes repairs of different keys in a group's data. Each succeeds or fails on its own.
	Repair(ctx context.Context, data *fsm.Keyspace, repairs []Repair) []Repaired
	// Messages returns the waiting messages of a key from a cursor on, by receiver, and the next cursor; "" at the end.
	Messages(ctx context.Context, data *fsm.Keyspace, key, cursor string, limit int) (list []Waiting, next string, err error)
	// Tasks is Messages for the tasks and results of a key, by ID.
	Tasks(ctx context.Context, data *fsm.Keyspace, key, cursor string, limit int) (list []WaitingTask, next string, err error)
	// Backlogs returns keys that have tasks.
	Backlogs(ctx context.Context, data *fsm.Keyspace, q BacklogQuery) ([]Backlog, error)
}

// Waiting is a message in its sender's outbox.
type Waiting struct {
	ID, To, JSON string
	ToGroup      string // "" for the sender's own
	Due          time.Time
	// Failures, LastError and NextTry are set for a receiver's first message, if it has failed.
	Failures  int
	LastError string
	NextTry   time.Time
}

// Whole is a key with all that it had at one moment.
type Whole struct {
	Key      string
	Revision uint64
	Values   []Value      // in the order of their names
	Alarm    time.Time    // zero for none
	Index    []IndexEntry // in the order of their indexes' names, and then in each index's order
	Messages []Waiting
	Tasks    int // with their results
	// Only a line of a file has the next two. Indexes are those that it names, with or without entries. AfterErasure is the ID
	// of an erasure that preceded its values, or 0.
	Indexes      []string
	AfterErasure uint64
}

// Exists reports whether the key has values or an alarm.
func (w *Whole) Exists() bool { return len(w.Values) > 0 || !w.Alarm.IsZero() }
