package sim

import (
	"fmt"
	"maps"
	"math"

	"github.com/anishathalye/porcupine"

	"github.com/pacelinehq/paceline/fsm"
)

// turnState is the state of a key with turns.
type turnState struct {
	// last is the run that has written the values, and with them the alarm; nil for an empty key.
	last *turnRun
	// receipts has the response of each request with an Idempotency-Key. A step never changes the map.
	receipts map[*turnRequest]*turnRun
}

// turnOp is a call with the run whose response it has got, or should have got. A message or an alarm has no call, and a
// refused Idempotency-Key no run.
type turnOp struct {
	call *turnCall
	run  *turnRun
}

// step reports whether an operation is possible in a state, and returns the next state.
func (s turnState) step(o turnOp) (bool, turnState) {
	c, r := o.call, o.run
	if c != nil {
		first, isRepeat := s.receipts[c.turnRequest]
		switch {
		case c.isAltered:
			return isRepeat && r == nil, s
		case isRepeat:
			return r == first, s
		}
	}

	if r == nil || r.call != c || !s.isSeenBy(r) {
		return false, s
	}
	if !r.mayCommit() {
		return true, s
	}

	if r.writes {
		s.last = r
	}
	if c != nil && c.isRepeatable {
		receipts := map[*turnRequest]*turnRun{c.turnRequest: r}
		maps.Copy(receipts, s.receipts)
		s.receipts = receipts
	}
	return true, s
}

// isSeenBy reports whether a run has got this state. An alarm is pending until its own turn, in which it is hidden.
func (s turnState) isSeenBy(r *turnRun) bool {
	setter := s.last.alarmSetter()
	switch {
	case r.saw != s.last:
		return false
	case r.isAlarm():
		return setter != nil && r.sawAlarm.IsZero()
	case setter == nil:
		return r.sawAlarm.IsZero()
	case setter.alarm.at.IsZero(): // only the node knows the time from which a delay counts
		return !r.sawAlarm.IsZero()
	}
	return r.sawAlarm.Equal(setter.alarm.at)
}

// turnModel is the sequential specification of a key with turns. An operation is its own input and output.
func turnModel() porcupine.Model {
	return porcupine.Model{
		Init: func() any { return turnState{} },
		Step: func(state, in, _ any) (bool, any) { return state.(turnState).step(in.(turnOp)) },
		Equal: func(a, b any) bool {
			s, t := a.(turnState), b.(turnState)
			return s.last == t.last && maps.Equal(s.receipts, t.receipts)
		},
		DescribeOperation: func(in, _ any) string { return fmt.Sprint(in.(turnOp).call, "; ", in.(turnOp).run) },
		DescribeState:     func(state any) string { return state.(turnState).last.String() },
	}
}

// linearize returns porcupine's verdict on a key. Its operations are the responses that clients have got, and the effects
// that no client has waited for, which may come at any later time. The effect of a call that has got a definite error is
// left out, so nothing that rests on it is possible.
func (c *turnCheck) linearize(key string) verdict {
	const never = math.MaxInt64 / 2

	var ops []porcupine.Operation
	add := func(o turnOp, call, ret int64) {
		ops = append(ops, porcupine.Operation{ClientId: len(ops), Input: o, Call: call, Return: ret})
	}

	for _, call := range c.calls {
		if call.key == key && (call.response != nil || call.kind == fsm.KeyReused) {
			add(turnOp{call, call.response}, call.call.UnixNano(), call.ret.UnixNano())
		}
	}
	for _, r := range c.effects {
		if r.key == key && (r.call == nil || r.call.isUnknown()) {
			add(turnOp{r.call, r}, r.at.UnixNano(), never)
		}
	}
	return judge(key, turnModel(), ops)
}
