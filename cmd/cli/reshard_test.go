package cli_test

import (
	"context"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
)

// reshard NAME begun|switch|abort waits for the reshard of a keyspace, and ends it as the leader would.
func reshard(ts *testscript.TestScript, _ bool, args []string) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()

	c, name := clusterOf(ts), args[0]
	for s := c.State(); ; {
		if k, _ := s.Keyspaces.Get(name); k.IsResharding() {
			break
		}

		var err error
		s, err = c.WaitIndex(ctx, s.Index()+1)
		ts.Check(err)
	}

	switch args[1] {
	case "switch":
		httpapitest.SwitchLayout(c, name, 1_000_000, 140*time.Millisecond)
	case "abort":
		c.Must(fsm.AbortReshard{Keyspace: name, Reason: "node n2 ran out of memory"})
	}
}
