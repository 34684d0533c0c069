package demo

import (
	"io"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// State is what the demo reads around a failover.
type State struct {
	Group    client.GroupStatus
	Shards   []fsm.ShardView
	Sessions client.SessionStats
	Users    []string
}

// Compare fails if a failover has lost anything.
func Compare(before, after State) error {
	of := func(s State) state { return state{&s.Group, s.Shards, &s.Sessions, s.Users} }
	return (&story{out: io.Discard}).compare(of(before), of(after))
}
