package entries

import "github.com/pacelinehq/paceline/durablekeys"

// This is the only file of the package that lists the kinds of scheduled work. Each has its entries in a file of its own.

// storedKind is what the searches and the repairs need to know of a kind.
type storedKind struct {
	first Position
	// describe adds what the work's record says. A damaged record adds nothing, and its delivery reports it.
	describe func(shard Searchable, k *key, d Due) Due
	// beforeDelete refuses the deletion of a key that has such work, or deletes that work. It may be nil.
	beforeDelete func(k *key) error
}

var storedKinds = []storedKind{
	{first: FirstAlarm, describe: describeAlarm}, // it is in the head
	{first: FirstPair, describe: describePair, beforeDelete: (*key).checkNoMessages},
	{first: FirstTask, describe: describeTask, beforeDelete: (*key).checkNoTasks},
	{first: FirstResult, describe: describeTask},
	{first: FirstClosing, describe: describeClosing}, // a deletion removes it with the feed
}

// Effects are what a turn changes.
type Effects struct {
	Values []durablekeys.Value
	Index  *IndexChange // nil if it names no index
	Alarm  *durablekeys.AlarmChange
	Send   []durablekeys.Message
	// Cancel has names of earlier tasks.
	Tasks  []durablekeys.Task
	Cancel []string

	// Defers says that the turn's response is a [Deferral]. Respond names no request twice.
	Defers  bool
	Respond []durablekeys.LateResponse

	// Close names no listener twice. Accepts says that an opening stores its listener. Attachment is JSON; nil keeps the listener's.
	Publish    []durablekeys.AddressedFrame
	Close      []string
	Accepts    bool
	Attachment []byte

	// [Turn.AssignIDs] sets these. alarmTurn is for the new alarm, and hasDerivedIDs concerns Send and Tasks.
	alarmTurn     turnID
	hasDerivedIDs bool
}

// IsEmpty reports whether there are none.
func (e *Effects) IsEmpty() bool {
	return len(e.Values) == 0 && e.Index == nil && e.Alarm == nil && len(e.Send) == 0 && !e.Defers && len(e.Respond) == 0 && !e.HasTasks() && !e.HasListeners()
}

// schedule stores the work that a turn asks for, apart from its alarm.
func (t *Turn) schedule(k *key, e *Effects) error {
	e.drawIDs()

	trace := t.StoredTrace
	storesTrace := trace != "" && len(e.Send)+len(e.Tasks) > 0
	if storesTrace && k.shard.IsFull() { // it could turn a turn that frees memory into one that takes some
		trace = ""
	}

	if len(e.Send) > 0 {
		if err := k.send(e.Send, t.outboxShare(e), trace); err != nil {
			return err
		}
	}
	return t.commitTasks(k, e, trace)
}

// scheduled returns the number and the size of that work, by which a full store judges the turn.
func (e *Effects) scheduled() (count, bytes int) {
	for _, m := range e.Send {
		bytes += len(m.JSON)
	}
	for _, task := range e.Tasks {
		bytes += len(task.Name) + len(task.JSON)
	}
	return len(e.Send) + len(e.Tasks), bytes
}
