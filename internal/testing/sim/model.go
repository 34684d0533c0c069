package sim

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/pacelinehq/paceline/fsm"
)

// checkTimeout limits the check of one register's history. A history that is not
// decided by then is a failure.
const checkTimeout = 2 * time.Minute

// input is the request of an operation on one register.
type input struct {
	verb        verb
	from, value int
}

// output is the result of an operation on one register.
type output struct {
	outcome outcome
	kind    fsm.Kind
	read    int
}

// register returns the sequential specification of a register: a number that may
// be absent.
func register() porcupine.Model {
	return porcupine.Model{
		Init: func() any { return absent },
		Step: func(state, in, out any) (bool, any) { return step(state.(int), in.(input), out.(output)) },
		DescribeOperation: func(in, out any) string {
			i, o := in.(input), out.(output)
			switch i.verb {
			case verbRead:
				return fmt.Sprintf("read → %d", o.read)
			case verbCAS:
				return fmt.Sprintf("cas %d→%d: %s", i.from, i.value, o.outcome)
			}
			return fmt.Sprintf("%s %d: %s", i.verb, i.value, o.outcome)
		},
		DescribeState: func(state any) string { return fmt.Sprint(state) },
	}
}

// step reports whether a result is possible in a state, and returns the next
// state. A write with an unknown outcome may take effect at any time, also after all others.
func step(state int, in input, out output) (bool, int) {
	switch in.verb {
	case verbRead:
		return out.read == state, state
	case verbPut:
		return true, in.value
	}
	matches := state != absent
	if in.verb == verbCAS {
		matches = state == in.from
	}
	switch {
	case out.outcome == outcomeUnknown && !matches:
		return true, state
	case out.outcome != outcomeRefused:
		return matches, in.value
	case out.kind == fsm.NotFound:
		return state == absent, state
	case out.kind == fsm.Conflict, out.kind == fsm.StaleRevision:
		return !matches, state
	}
	return true, state
}

// histories returns the operations on each register. It leaves out writes that
// never took effect.
func histories(ops []*op, applied map[string][]uint64, until time.Duration) map[string][]porcupine.Operation {
	out := map[string][]porcupine.Operation{}
	add := func(o *op, key string, in input, res output, ret time.Duration) {
		out[key] = append(out[key], porcupine.Operation{
			ClientId: len(out[key]), Input: in, Call: int64(o.call), Output: res, Return: int64(ret), Metadata: o.id,
		})
	}
	for _, o := range ops {
		switch {
		case o.verb == verbGroup:
		case o.verb == verbRead:
			if o.outcome != outcomeOK || o.weak {
				continue
			}
			for _, key := range slices.Sorted(maps.Keys(o.read)) {
				add(o, key, input{verb: verbRead}, output{outcome: o.outcome, read: o.read[key]}, o.ret)
			}
		case o.outcome == outcomeOK || o.outcome == outcomeRefused:
			add(o, o.key, input{o.verb, o.from, o.value}, output{outcome: o.outcome, kind: o.kind}, o.ret)
		case o.outcome == outcomeUnknown && len(applied[o.id]) > 0: // the log has it
			add(o, o.key, input{o.verb, o.from, o.value}, output{outcome: outcomeOK}, max(until, o.ret))
		case o.outcome == outcomeUnknown && o.inStore:
			add(o, o.key, input{o.verb, o.from, o.value}, output{outcome: o.outcome}, max(until, o.ret))
		}
	}
	return out
}

// verdict is porcupine's result for one register.
type verdict struct {
	key    string
	ops    int
	result porcupine.CheckResult
	info   porcupine.LinearizationInfo
	model  porcupine.Model
}

// linearize checks that every register's history is linearizable, and returns
// those that are not. It must not be called in virtual time.
func linearize(ops []*op, applied map[string][]uint64) (bad []verdict, registers int) {
	all := histories(ops, applied, math.MaxInt64/2)
	for _, key := range slices.Sorted(maps.Keys(all)) {
		m := register()
		if result := porcupine.CheckOperationsTimeout(m, all[key], checkTimeout); result != porcupine.Ok {
			_, info := porcupine.CheckOperationsVerbose(m, all[key], checkTimeout)
			bad = append(bad, verdict{key, len(all[key]), result, info, m})
		}
	}
	return bad, len(all)
}

// tooOld returns the weak reads whose values had been replaced before the time that they name. Porcupine could not decide
// these: each is possible over a long time.
func tooOld(ops []*op) (bad []string) {
	byKey := map[string][]*op{}
	for _, o := range ops {
		if o.inStore && o.verb != verbRead && o.outcome != outcomeRefused && o.outcome != outcomeNotApplied {
			byKey[o.key] = append(byKey[o.key], o)
		}
	}
	for _, o := range ops {
		if !o.weak || o.outcome != outcomeOK {
			continue
		}
		var of *op // the last write of the value that may have been read
		for _, w := range byKey[o.key] {
			if w.value == o.read[o.key] && w.call < o.ret && (of == nil || w.end() > of.end()) {
				of = w
			}
		}
		for _, w := range byKey[o.key] {
			if w.outcome == outcomeOK && w.value != o.read[o.key] && w.ret < o.asOf && (of == nil || of.end() < w.call) {
				bad = append(bad, fmt.Sprintf("weak read of a key: %s was replaced by %s", o, w))
				break
			}
		}
	}
	return bad
}

// end is when a write had taken effect at the latest.
func (o *op) end() time.Duration {
	if o.outcome == outcomeUnknown {
		return math.MaxInt64
	}
	return o.ret
}
