package node

import (
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling"
	"github.com/pacelinehq/paceline/scaling/policy"
	"github.com/pacelinehq/paceline/scaling/pool/poolplan"
)

// actual says how far a group's instances follow its desired size in a state.
func (n *Node) actual(s *fsm.State, group string) (policy.Actual, error) {
	e, err := scaling.Explain(s, group, n.cluster.Now(), scaling.DefaultLimits(), n.remote.suspects.Of(s, group))
	actual := e.Actual()
	if outlook := n.poolOutlook(s, group, e.Unplaced); outlook != "" {
		actual.UnplacedReason += "; " + outlook
	}
	return actual, err
}

// poolOutlook says what node pools do about a group's unplaced instances, or "".
func (n *Node) poolOutlook(s *fsm.State, group string, unplaced int) string {
	if unplaced == 0 {
		return ""
	}

	text, _ := poolplan.Outlook(s, group, n.cluster.Now())
	return text
}

// expectsNode reports whether a pool will add a node for the instances that a group cannot place.
func (n *Node) expectsNode(s *fsm.State, group string) bool {
	_, willGrow := poolplan.Outlook(s, group, n.cluster.Now())
	return willGrow
}
