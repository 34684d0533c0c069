package cli_test

import (
	"context"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/pacelinehq/paceline/fsm"
)

// planned waits until a group has a planned instance, and sets $PLANNED to its ID: planned GROUP.
func planned(ts *testscript.TestScript, _ bool, args []string) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()

	c := clusterOf(ts)
	for _, err := range c.Watch(ctx, c.State().Index()-1) {
		ts.Check(err)
		for id, i := range c.State().InstancesOf(args[0]) {
			if i.State == fsm.Planned {
				ts.Setenv("PLANNED", id)
				return
			}
		}
	}
}
