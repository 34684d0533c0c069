package scaling

import (
	"slices"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/canary"
	"github.com/pacelinehq/paceline/scaling/internal/outage"
)

// silentNodes names the nodes that are not down, but do not respond.
func (r *Reconciler) silentNodes(s *fsm.State) (names []string) {
	if r.nodes == nil {
		return nil
	}

	for name, n := range s.Nodes.All() {
		if n.State != fsm.NodeStateDown {
			names = append(names, name)
		}
	}
	silent := r.silent(names)
	return slices.DeleteFunc(names, func(name string) bool { return silent[name] == "" })
}

// symptomsOf returns how the proxies' findings and the status see each group.
func symptomsOf(s *fsm.State, findings map[string]canary.Finding, problems map[string][]Problem) func(group string) outage.Symptoms {
	return func(group string) outage.Symptoms {
		f := findings[group]
		failsRequests := slices.ContainsFunc(problems[group], func(p Problem) bool { return p.Kind == ProblemErrors })
		isSuspected := f.Suspicion != "" && !f.RestsOnGap // the watch has its own rule for requests that find no instance
		return outage.Symptoms{
			Fails:        isSuspected || f.Harm == canary.HarmShared || len(problems[group]) > 0,
			OldFails:     f.Harm == canary.HarmShared || (failsRequests && !newVersionServes(s, group)),
			OldDoesWorse: f.Harm == canary.HarmOld,
		}
	}
}

func newVersionServes(s *fsm.State, group string) bool {
	judged := s.Comparison(group).New
	for _, i := range s.InstancesOf(group) {
		if i.Serves() && i.Release() == judged {
			return true
		}
	}
	return false
}
