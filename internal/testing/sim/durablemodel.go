package sim

import (
	"fmt"
	"math"

	"github.com/anishathalye/porcupine"
)

// The alarms of the model that are no times.
const (
	noAlarm = 0
	// someAlarm was set with a delay by a write whose response was lost.
	someAlarm = -1
)

// keyState is what a program can see of a durable key.
type keyState struct {
	revision uint64
	value    int
	alarm    int64 // in milliseconds
}

// reach returns the state at a revision to which the key can come without a write. Its alarm rings, which raises the
// revision by one and hides the alarm; a key without values is empty after that, and its revision may rise by any amount.
func (s keyState) reach(revision uint64) (next keyState, isPossible bool) {
	if revision <= s.revision {
		return s, revision == s.revision
	}

	rings := s.alarm != noAlarm && revision == s.revision+1
	return keyState{revision: revision, value: s.value}, rings || s.value == absent
}

// shows reports whether the response to an operation has the state's alarm.
func (s keyState) shows(o *durableOp) bool {
	if o.alarmAt.IsZero() {
		return s.alarm == noAlarm
	}
	return s.alarm == o.alarmAt.UnixMilli() || s.alarm == someAlarm
}

// step reports whether an operation's outcome is possible in a state, and returns the next state.
func (s keyState) step(o *durableOp) (bool, keyState) {
	if !o.isWrite {
		next, isPossible := s.reach(o.revision)
		return isPossible && next.value == o.value && next.shows(o), next
	}

	if o.outcome == outcomeRefused {
		if o.from != s.revision {
			return true, s
		}
		next, isPossible := s.reach(o.from + 1)
		return isPossible, next
	}

	before, fits := s.reach(o.from)
	if !fits {
		return o.outcome == outcomeUnknown, s
	}
	next := before.after(o)
	if o.outcome == outcomeUnknown {
		return true, next
	}

	isEmpty := next.value == absent && next.alarm == noAlarm
	if isEmpty {
		next.revision = max(next.revision, o.revision)
	}
	return next.revision == o.revision && next.shows(o), next
}

// after returns the state that a write makes of the one that it names.
func (s keyState) after(w *durableOp) keyState {
	s.revision++
	s.value = w.written()

	switch {
	case w.alarm == nil:
	case w.alarm.Cancel:
		s.alarm = noAlarm
	case !w.alarm.At.IsZero():
		s.alarm = w.alarm.At.UnixMilli()
	case !w.alarmAt.IsZero():
		s.alarm = w.alarmAt.UnixMilli()
	default:
		s.alarm = someAlarm
	}
	return s
}

// durableKeyModel is the sequential specification of a durable key. An operation is its own input and output.
func durableKeyModel() porcupine.Model {
	return porcupine.Model{
		Init:              func() any { return keyState{value: absent} },
		Step:              func(state, in, _ any) (bool, any) { return state.(keyState).step(in.(*durableOp)) },
		DescribeOperation: func(in, _ any) string { return fmt.Sprint(in) },
		DescribeState:     func(state any) string { return fmt.Sprintf("%+v", state) },
	}
}

// decisiveOps returns the reads and conflicts that decide whether all are possible. Dozens overlap when an owner wakes up, and
// porcupine would try all their subsets. A revision never returns, so among reads with one result, the others fit between
// the first to return and the last to be called. Among conflicts of one revision, they fit after the first to return.
func decisiveOps(ops []*durableOp) map[*durableOp]bool {
	type result struct {
		isConflict bool
		keyState
	}

	first, last := map[result]*durableOp{}, map[result]*durableOp{}
	for _, o := range ops { // in the order of their calls
		var r result
		switch {
		case o.isWrite && o.outcome == outcomeRefused:
			r = result{true, keyState{revision: o.from}}
		case !o.isWrite && o.outcome == outcomeOK:
			r = result{false, keyState{o.revision, o.value, o.alarmAt.UnixMilli()}}
			last[r] = o
		default:
			continue
		}

		if first[r] == nil || o.ret.Before(first[r].ret) {
			first[r] = o
		}
	}

	decides := map[*durableOp]bool{}
	for _, o := range first {
		decides[o] = true
	}
	for _, o := range last {
		decides[o] = true
	}
	return decides
}

// linearize returns porcupine's verdict on a key's history. A write with an unknown outcome may take effect at any later time.
func (c *keyCheck) linearize() verdict {
	var ops []porcupine.Operation
	decides := decisiveOps(c.ops)
	for _, o := range c.ops {
		ret := o.ret.UnixNano()
		switch {
		case decides[o] || (o.isWrite && o.outcome == outcomeOK):
		case c.mayHaveEffect(o) && o.outcome == outcomeUnknown:
			ret = math.MaxInt64 / 2
		default:
			continue
		}
		ops = append(ops, porcupine.Operation{ClientId: len(ops), Input: o, Call: o.call.UnixNano(), Return: ret})
	}

	return judge(c.key, durableKeyModel(), ops)
}

// judge returns porcupine's verdict on the operations of a key, with the details of a bad one.
func judge(key string, model porcupine.Model, ops []porcupine.Operation) verdict {
	v := verdict{key: key, ops: len(ops), model: model}
	if v.result = porcupine.CheckOperationsTimeout(v.model, ops, checkTimeout); v.result != porcupine.Ok {
		_, v.info = porcupine.CheckOperationsVerbose(v.model, ops, checkTimeout)
	}
	return v
}
