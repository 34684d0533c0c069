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
	of := func(s State) state {
		return state{group: &s.Group, shards: s.Shards, sessions: &s.Sessions, users: s.Users}
	}
	return (&story{out: io.Discard}).compare(of(before), of(after))
}
