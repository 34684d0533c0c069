package sim

import (
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/anishathalye/porcupine"
)

// TransactionStats counts the operations on pairs.
type TransactionStats struct {
	// Committed counts the transactions that wrote, and Guarded those of them that followed a WATCH.
	Committed, Guarded int
	// Conflicts counts those that returned nil, and Unknown all writes with an unknown outcome.
	Conflicts, Unknown int
}

func (s *TransactionStats) add(o TransactionStats) {
	s.Committed += o.Committed
	s.Guarded += o.Guarded
	s.Conflicts += o.Conflicts
	s.Unknown += o.Unknown
}

func countTransactions(ops []*pairOp) (s TransactionStats) {
	for _, o := range ops {
		switch {
		case !o.writes():
		case o.outcome == outcomeUnknown:
			s.Unknown++
		case o.outcome == outcomeRefused:
			s.Conflicts++
		case o.outcome == outcomeOK && o.verb == pairSwap:
			s.Committed++
		case o.outcome == outcomeOK && o.verb == pairGuarded:
			s.Committed++
			s.Guarded++
		}
	}
	return s
}

func (o *pairOp) writes() bool { return o.verb != pairRead && o.verb != pairWatch }

// pairState is the sequential specification of a pair.
type pairState struct {
	a, b int
	// unchanged says for each client that a has not been written since its WATCH.
	unchanged [transactionClients]bool
}

// step reports whether an operation's result is possible in a state, and returns the next state.
func (s pairState) step(o *pairOp) (bool, pairState) {
	finds := func(values ...int) bool { return o.outcome == outcomeUnknown || slices.Equal(o.found, values) }

	switch o.verb {
	case pairRead:
		return finds(s.a, s.b), s
	case pairSwap:
		return finds(s.a, s.b), pairState{a: o.value, b: o.value}
	case pairSet:
		return true, pairState{a: o.value, b: s.b}
	case pairDelete:
		if s.a == absent {
			return true, s
		}
		return true, pairState{a: absent, b: s.b}
	case pairWatch:
		s.unchanged[o.client] = true
		return true, s
	}

	if !s.unchanged[o.client] {
		return o.outcome == outcomeUnknown, s
	}
	isPossible := finds(s.b)
	s.b = o.value
	return isPossible, s
}

// linearizePairs returns the pairs whose histories are not linearizable. Operations that claim to have done nothing
// are left out, so any effect of theirs is a violation. It must not be called in virtual time.
func linearizePairs(ops []*pairOp) (bad []verdict) {
	model := porcupine.Model{
		Init:              func() any { return pairState{a: absent, b: absent} },
		Step:              func(state, in, _ any) (bool, any) { return state.(pairState).step(in.(*pairOp)) },
		DescribeOperation: func(in, _ any) string { return in.(*pairOp).String() },
	}

	byPair := map[int][]porcupine.Operation{}
	for _, o := range ops {
		ret := int64(o.ret)
		if o.outcome == outcomeUnknown && o.writes() {
			ret = math.MaxInt64 / 2
		} else if o.outcome != outcomeOK {
			continue
		}
		byPair[o.pair] = append(byPair[o.pair], porcupine.Operation{ClientId: len(byPair[o.pair]), Input: o, Call: int64(o.call), Return: ret})
	}

	for _, pair := range slices.Sorted(maps.Keys(byPair)) {
		if result, info := porcupine.CheckOperationsVerbose(model, byPair[pair], checkTimeout); result != porcupine.Ok {
			bad = append(bad, verdict{fmt.Sprint("pair-of-keys-", pair), len(byPair[pair]), result, info, model})
		}
	}
	return bad
}
