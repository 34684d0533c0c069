package diagnosis_test

import (
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

func TestARunningGroupThatNoNodeMayLaunchAgain(t *testing.T) {
	c := newCluster(t)
	for _, n := range c.State().Nodes.All() {
		c.expect()

		withDocker := *n
		withDocker.Drivers, withDocker.Allows = []string{fsm.DriverDocker}, &fsm.NodeAllows{}
		c.Must(fsm.RegisterNode{Node: withDocker})
	}
	contains(t, c.expect("group_unlaunchable web")[0].Message, "does not have the process driver")
}
