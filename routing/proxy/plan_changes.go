package proxy

import (
	"context"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/oldproxy"
)

// A plan differs from the last one in a few groups, as a rule. This file finds them, so that the planner need not
// look at the others. Whenever that is in doubt, the planner looks at all groups.

// planBasis identifies what any target may depend on, besides the rows of its own group.
type planBasis struct {
	nodes, secrets, shards, ejected uint64

	followed *followed
}

func (p *planner) basisOf(s *fsm.State, n *plan) planBasis {
	return planBasis{
		nodes: n.nodesSum, secrets: s.Secrets.Digest(), shards: oldproxy.ShardsDigest(s), ejected: p.ejected.Load(),
		followed: p.followed,
	}
}

// changedGroups returns the sorted groups whose targets may differ between two plans, if it can tell. It does not wait.
func (p *planner) changedGroups(s *fsm.State, last, next *plan) (groups []string, areKnown bool) {
	if last == nil || last.basis != next.basis {
		return nil, false
	}

	// A watch whose context has ended yields only the changes that the node has already.
	ended, cancel := context.WithCancel(context.Background())
	cancel()

	revision := last.revision
	for set, err := range p.cfg.Cluster.Watch(ended, max(last.index, 1)-1) { // the state may have been replaced at the plan's index
		if set.Reset {
			return nil, false
		}
		if err != nil || set.Index > s.Index() {
			break
		}
		if set.Index == last.index {
			continue
		}

		revision += uint64(len(set.Changes))
		for _, c := range set.Changes {
			if group := groupOfChange(c); group != "" {
				groups = append(groups, group)
			}
		}
	}

	slices.Sort(groups)
	return slices.Compact(groups), revision == s.Revision() // each change takes one revision, so none is missing
}

// groupOfChange returns the group whose target a change may concern, or "".
func groupOfChange(c fsm.Change) string {
	switch c.Table {
	case fsm.TableServiceIndexes, fsm.TableMaintenances, fsm.TableRollouts:
		group, _, _ := strings.Cut(c.Key, "/")
		return group
	}
	return ""
}

// allGroups returns the groups of a state, and those of the targets of an earlier one.
func allGroups(s *fsm.State, old map[string]*target) []string {
	groups := s.Groups.Keys("")
	for name := range old {
		if !s.Groups.Has(name) {
			groups = append(groups, name)
		}
	}
	return groups
}

// addedServices returns those of some groups that have a service now and had none. isAll is false if a service of the
// groups was changed or removed.
func addedServices(groups []string, old, next map[string]*target) (added []string, isAll bool) {
	for _, name := range groups {
		switch before, now := old[name], next[name]; {
		case before == nil && now != nil:
			added = append(added, name)
		case before != nil && (now == nil || now.declared != before.declared):
			return nil, false
		}
	}
	return added, true
}
