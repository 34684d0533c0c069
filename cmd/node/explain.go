package node

import (
	"strings"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/cmd/node/remote"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
	"github.com/pacelinehq/paceline/scaling"
	"github.com/pacelinehq/paceline/scaling/policy"
	"github.com/pacelinehq/paceline/scaling/pool/poolplan"
)

// explainer says why a group is as it is, from the planner, the node pools and the nodes' ports.
type explainer struct {
	cluster  *cluster.Cluster
	suspects *remote.Suspects
	ports    *remote.Ports
}

// sentence says in a sentence why a group is as it is.
func (x explainer) sentence(group string) string { return x.explain(group).Sentence }

func (x explainer) explain(group string) diagnosis.Explanation {
	s := x.cluster.State()
	e, outlook, err := x.plan(s, group)
	if err != nil {
		return diagnosis.Explanation{}
	}

	parts := append([]string{e.Sentence}, x.ports.Problems(s, group)...)
	if outlook != "" {
		parts = append(parts, outlook)
	}
	return diagnosis.Explanation{Sentence: strings.Join(parts, "; "), Unplaced: e.Unplaced, Concentration: e.Concentration}
}

// actual says how far a group's instances follow its desired size in a state.
func (x explainer) actual(s *fsm.State, group string) (policy.Actual, error) {
	e, outlook, err := x.plan(s, group)
	actual := e.Actual()
	if outlook != "" {
		actual.UnplacedReason += "; " + outlook
	}
	return actual, err
}

// plan returns the planner's view of a group, and what node pools do about its unplaced instances, or "".
func (x explainer) plan(s *fsm.State, group string) (e scaling.GroupExplanation, outlook string, err error) {
	now := x.cluster.Now()
	e, err = scaling.Explain(s, group, now, scaling.DefaultLimits(), x.suspects.Of(s, group))
	if e.Unplaced > 0 {
		outlook, _ = poolplan.Outlook(s, group, now)
	}
	return e, outlook, err
}
