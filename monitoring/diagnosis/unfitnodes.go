package diagnosis

import (
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/fsm"
)

const nodeCannotRun = "node_cannot_run"

// nodesCannotRun reports nodes that lack what a group's program needs. Other nodes take their instances, so the group
// may be whole. Only a launch could show the repair, so the finding also ends with a retry or a restart, and after a time.
func nodesCannotRun(d *diagnosis) {
	for _, g := range d.groups {
		var names []string
		var newest *fsm.Instance
		for _, i := range g.failuresOfUnfitNodes() {
			n := d.nodeNamed[i.Node]
			isReady := n != nil && n.state == string(fsm.NodeStateReady)
			if !isReady || d.Now.Sub(i.Since) > unfitTold {
				continue
			}
			if i.Since.Before(latest(n.since, g.RetriedAt)) || g.hasServedAfter(i) {
				continue
			}

			names = append(names, i.Node)
			if newest == nil || i.Since.After(newest.Since) {
				newest = i
			}
		}
		if newest == nil || g.Deleting {
			continue
		}

		slices.Sort(names)
		names = slices.Compact(names)
		noun := "node"
		if len(names) > 1 {
			noun = "nodes"
		}
		d.report(g.Name, newest.Since, installHint(g, newest), "%s %s cannot run group %s: %s", noun, listNames(names), g.Name, newest.Reason)
	}
}

// failuresOfUnfitNodes returns the instances of the group's release that failed for lack of a program on their node.
// The fault is the release's own unless it serves on a node without such failures.
func (g *group) failuresOfUnfitNodes() []*fsm.Instance {
	if !slices.ContainsFunc(g.instances, lacksProgram) {
		return nil
	}

	var failed, serving []*fsm.Instance
	for _, i := range g.instances {
		switch {
		case i.Release() != g.Release():
		case lacksProgram(i):
			failed = append(failed, i)
		case i.Serves():
			serving = append(serving, i)
		}
	}

	isProof := func(s *fsm.Instance) bool {
		return !slices.ContainsFunc(failed, func(i *fsm.Instance) bool { return i.Node == s.Node })
	}
	if !slices.ContainsFunc(serving, isProof) {
		return nil
	}
	return failed
}

// hasServedAfter reports whether a later instance has become healthy on the node of a failed one.
func (g *group) hasServedAfter(failed *fsm.Instance) bool {
	return slices.ContainsFunc(g.instances, func(i *fsm.Instance) bool {
		return i.Node == failed.Node && i.LaunchedAt.After(failed.LaunchedAt) && !i.StableAt.IsZero()
	})
}

// lacksProgram reports whether the process driver has refused an instance's command, or the instance has exited early
// with the status by which shells, env and the dynamic loader report a missing or unusable file.
func lacksProgram(i *fsm.Instance) bool {
	if i.State != fsm.Failed || i.NodeFault {
		return false
	}

	hasStatus := strings.HasPrefix(i.Reason, "exit status 126 ") || strings.HasPrefix(i.Reason, "exit status 127 ")
	return isRefusedCommand(i) || (hasStatus && i.StableAt.IsZero())
}

func isRefusedCommand(i *fsm.Instance) bool { return strings.HasPrefix(i.Reason, `command "`) }

// installHint is the remedy for an instance for which lacksProgram holds. One that has never started has no logs.
func installHint(g *group, i *fsm.Instance) string {
	retry := "; then: paceline group retry " + g.Name
	if isRefusedCommand(i) {
		return "make the command work on node " + i.Node + ", or deploy another one" + retry
	}
	return "install the command or library that it lacks on node " + i.Node + " or in its image (see `paceline logs " + i.ID + "`)" + retry
}
