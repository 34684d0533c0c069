package store

import (
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

type fixedState struct {
	Cluster
	state *fsm.State
}

func (c fixedState) State() *fsm.State { return c.state }

// SkipsConfirmation reports whether a store with a state answers the probe of a leader at an index without a strong read.
func SkipsConfirmation(st *fsm.State, index uint64, confirmedAgo time.Duration) bool {
	e := &engine{cluster: fixedState{state: st}}
	e.confirmed.Store(time.Now().Add(-confirmedAgo).UnixNano())
	return e.isAsNewAs(index)
}
