package node

import (
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling"
	"github.com/pacelinehq/paceline/scaling/policy"
)

// actual says how far a group's instances follow its desired size in a state.
func (n *Node) actual(s *fsm.State, group string) (policy.Actual, error) {
	e, err := scaling.Explain(s, group, n.cluster.Now(), scaling.DefaultLimits(), n.remote.suspects.Of(s, group))
	return e.Actual(), err
}
