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
	e, err := scaling.Explain(s, group, x.cluster.Now(), scaling.DefaultLimits(), x.suspects.Of(s, group))
	if err != nil {
		return diagnosis.Explanation{}
	}

	parts := append([]string{e.Sentence}, x.ports.Problems(s, group)...)
	if outlook := x.poolOutlook(s, group, e.Unplaced); outlook != "" {
		parts = append(parts, outlook)
	}
	return diagnosis.Explanation{Sentence: strings.Join(parts, "; "), Unplaced: e.Unplaced, Concentration: e.Concentration}
}

// actual says how far a group's instances follow its desired size in a state.
func (x explainer) actual(s *fsm.State, group string) (policy.Actual, error) {
	e, err := scaling.Explain(s, group, x.cluster.Now(), scaling.DefaultLimits(), x.suspects.Of(s, group))
	actual := e.Actual()
	if outlook := x.poolOutlook(s, group, e.Unplaced); outlook != "" {
		actual.UnplacedReason += "; " + outlook
	}
	return actual, err
}

// poolOutlook says what node pools do about a group's unplaced instances, or "".
func (x explainer) poolOutlook(s *fsm.State, group string, unplaced int) string {
	if unplaced == 0 {
		return ""
	}

	text, _ := poolplan.Outlook(s, group, x.cluster.Now())
	return text
}
