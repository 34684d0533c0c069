package entries

import (
	"time"
	"unicode/utf8"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
)

// Op is what a request asks for.
type Op byte

// Read and Write come from a key's owner, Inspect from an operator, and Ring and Settle from the delivery of an alarm.
const (
	Read Op = iota + 1
	Write
	Inspect
	Ring
	Settle

	// These come from operators.
	Repair
	Sweep
	ListMessages

	// SettleReleases follows an operator's repair.
	SettleReleases

	// These walk the whole shard of their key.
	Measure
	DropResponses

	// ListTasks comes from operators.
	ListTasks

	// ListBacklogs walks the whole shard of its key.
	ListBacklogs

	// ReadIndex has no key. The store carries it out in several shards.
	ReadIndex
)

// Request is one step on a key, which is named beside it.
type Request struct {
	Op Op
	// Instance, Epoch and Alarm are those of a fenced request's [durablekeys.Caller].
	Instance     string
	Epoch, Alarm uint64
	// StoreEpoch, unless 0, is the epoch that the leader of the stored shard must have.
	StoreEpoch uint64

	Query   durablekeys.Query  // of Read, Inspect and the lists
	Change  durablekeys.Change // of Write
	Outcome Outcome            // of Settle

	// Repair has passed [CheckRepair], and must begin by StartBy.
	Repair  *durablekeys.Repair
	StartBy time.Time
	// Renewed, of Sweep, is a revision since which the key's shard has had a new epoch.
	Renewed uint64
	// Released, of SettleReleases, is the response to the last one. The first has at most To.
	Released ReleasePage
	Walk     *Walk // of Measure, DropResponses and ListBacklogs

	Index *IndexRead // of ReadIndex
}

// IsFenced reports whether only the key's owner may make the request.
func (r *Request) IsFenced() bool { return r.Op == Read || r.Op == Write }

// Reads reports whether the request changes nothing. ListBacklogs reads the newest entries as an owner does, because only
// that scan passes the deletions of finished tasks in bounded time.
func (r *Request) Reads() bool {
	return r.Op == Read || r.Op == ListBacklogs || r.Op == ReadIndex || r.Inspects()
}

// Inspects reports whether the request is an operator's read, on which no write depends.
func (r *Request) Inspects() bool {
	return r.Op == Inspect || r.Op == ListMessages || r.Op == ListTasks || r.Op == Measure
}

// Check refuses a request that is past the limits whatever its key has.
func (r *Request) Check() error {
	if err := checkQuery(r.Query); err != nil {
		return err
	}
	return checkValues(r.Change.Values)
}

func checkQuery(q durablekeys.Query) error {
	switch {
	case len(q.Names) > durablekeys.MaxNames:
		return fsm.Errorf(fsm.TooLarge, "", "", "the read has %d names; at most %d are allowed", len(q.Names), durablekeys.MaxNames)
	case q.Limit < 0:
		return fsm.Errorf(fsm.Invalid, "", "", "the limit must not be negative")
	case len(q.Prefix) > durablekeys.MaxName || len(q.After) > durablekeys.MaxName:
		return fsm.Errorf(fsm.Invalid, "", "", "prefix and after may have at most %d bytes, as a name may", durablekeys.MaxName)
	case len(q.Before) > durablekeys.MaxName:
		return fsm.Errorf(fsm.Invalid, "", "", "before may have at most %d bytes, as a name may", durablekeys.MaxName)
	}

	for _, name := range q.Names {
		if err := checkName(name); err != nil {
			return err
		}
	}
	return nil
}

func checkValues(values []durablekeys.Value) error {
	if len(values) > durablekeys.MaxChanges {
		return fsm.Errorf(fsm.TooLarge, "", "", "the write has %d values; at most %d are allowed", len(values), durablekeys.MaxChanges)
	}

	bytes := 0
	seen := map[string]bool{}
	for _, v := range values {
		if err := checkName(v.Name); err != nil {
			return err
		}

		switch {
		case seen[v.Name]:
			return fsm.Errorf(fsm.Invalid, "", "", "the write has the value %q twice", v.Name)
		case v.JSON != nil && len(v.JSON) == 0:
			return fsm.Errorf(fsm.Invalid, "", "", "the value %q is not JSON", v.Name)
		case len(v.JSON) > durablekeys.MaxValue:
			return fsm.Errorf(fsm.TooLarge, "", "", "the value %q has %d bytes; at most %d are allowed", v.Name, len(v.JSON), durablekeys.MaxValue)
		}
		seen[v.Name] = true
		bytes += len(v.Name) + len(v.JSON)
	}

	if bytes > durablekeys.MaxWrite {
		return fsm.Errorf(fsm.TooLarge, "", "", "the write has %d bytes; at most %d are allowed", bytes, durablekeys.MaxWrite)
	}
	return nil
}

func checkName(name string) error {
	if name == "" || len(name) > durablekeys.MaxName || !utf8.ValidString(name) {
		return fsm.Errorf(fsm.Invalid, "", "", "the name %.40q has %d bytes; a value's name has 1 to %d bytes of UTF-8", name, len(name), durablekeys.MaxName)
	}
	return nil
}
