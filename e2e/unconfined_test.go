//go:build linux

package e2e_test

import (
	"maps"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

// asByDefault undoes the harness's setting. Landlock cannot protect a fleet's data, which is in a shared directory.
const asByDefault = "--allow-unconfined=false"

func TestOnlyNodesWithTheFlagStartUnconfinedProcesses(t *testing.T) {
	t.Parallel()
	inCI(t)
	f := running(t, 1, asByDefault)
	n := f.nodes[0]
	n.says("--allow-unconfined")
	awaitStatus(t, "quiet without groups", settleDeadline, f.nodes, noProblems)

	_, err := f.any().PutTemplate(t.Context(), fsm.Template{Name: "web", Driver: "process", Command: fsm.SampleCommand})
	must(t, err)
	_, err = f.any().PutGroup(t.Context(), fsm.Group{Name: "web", Template: "web", MinSize: 1, MaxSize: 1, Desired: 1})
	must(t, err)
	awaitStatus(t, "named", settleDeadline, f.nodes, says("group_unlaunchable", "does not have the process driver"))
	if started := n.records(); len(started) > 0 {
		t.Fatalf("the node has started %+v", started)
	}

	n.term()
	n.flags = []string{"--allow-unconfined"}
	n.start()
	f.converged("web")
}

func TestUnconfinedProcessesOutliveTheFlag(t *testing.T) {
	t.Parallel()
	inCI(t)
	f := running(t, 1)
	f.cli("deploy", "web", "--command", "@sample", "--bake", "0")
	f.cli("deploy", "shipper", "--command", "@sample", "--bake", "0", "--every-node")
	before := map[string]map[string]int{"web": f.pids("web"), "shipper": f.pids("shipper")}

	n := f.nodes[0]
	n.term()
	n.flags = []string{asByDefault}
	n.start()
	awaitStatus(t, "named", settleDeadline, f.nodes, says("driver_down", "--allow-unconfined"))

	for group, pids := range before {
		f.converged(group)
		if now := f.pids(group); len(pids) != 1 || !maps.Equal(now, pids) {
			t.Errorf("group %s had the processes %v, and has %v", group, pids, now)
		}
	}
}
