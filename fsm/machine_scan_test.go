package fsm_test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// TestSkippedScansChangeNothing: an entry has the same effect whether or not it skips a scan of the instances.
// Nodes that scan and nodes that skip run in one cluster, and compare their digests.
func TestSkippedScansChangeNothing(t *testing.T) {
	tier.SkipWithRaceDetector(t)
	var seen fsm.ScanComparison
	defer fsm.CompareWithPlainScans(&seen)()

	for seed := range uint64(tier.Seeds(4, 12, 12)) {
		r := rand.New(rand.NewPCG(seed, 0))
		m := fsm.NewMachine()
		applyNext(t, m, fsm.InitCluster{ID: "01C"})
		if seed%4 != 0 {
			applyNext(t, m, fsm.RaiseLevel{To: fsm.NewestLevel})
		}

		for range 400 {
			var list []fsm.Command
			for range 1 + r.IntN(3) {
				list = append(list, drawFleetCommands(r, m.State())...)
			}
			applyNext(t, m, list...)
		}
		if len(seen.Differences) > 0 {
			t.Fatalf("seed %d: entries %v differ from the plain scans", seed, seen.Differences)
		}
	}

	t.Logf("%+v", seen)
	if seen.Lost == 0 || seen.Dropped == 0 || seen.Skipped == 0 {
		t.Fatalf("the logs miss a case: %+v", seen)
	}
}

// drawFleetCommands makes nodes come and go, and instances of changing versions start and end.
// Some nodes lack the driver, so that instances outlast the last node that has it.
func drawFleetCommands(r *rand.Rand, s *fsm.State) []fsm.Command {
	name := func(prefix string, n int) string { return fmt.Sprint(prefix, r.IntN(n)) }
	node, group, template := name("n", 3), name("g", 2), name("t", 2)
	driver := []string{"process", "process", "docker"}[r.IntN(3)]

	living := []*fsm.Instance{{ID: "none", Node: node}}
	for _, i := range s.Instances.All() {
		if !i.State.Terminal() {
			living = append(living, i)
		}
	}
	i := living[r.IntN(len(living))]
	launched := &fsm.Instance{ID: name("i", 1<<30), Node: node}

	report := func(i *fsm.Instance, state fsm.InstanceState) fsm.Command {
		return fsm.ReportInstances{Node: i.Node, NodeIncarnation: 1, Reports: []fsm.InstanceReport{{ID: i.ID, State: state}}}
	}
	register := fsm.RegisterNode{Node: fsm.Node{Name: node, Incarnation: 1, Drivers: []string{driver}}}
	launch := fsm.LaunchInstances{Group: group, Term: 1, Launches: []fsm.Launch{{ID: launched.ID, Node: node}}}
	putTemplate := fsm.PutTemplate{Template: fsm.Template{Name: template, Driver: "process", Command: "@sample", Args: []string{name("v", 1000)}}}
	putGroup := fsm.PutGroup{Group: fsm.Group{Name: group, Template: template, MaxSize: 20, Desired: 5}}

	choices := [][]fsm.Command{
		{register},
		{register},
		{fsm.NodeDown{Node: node, Incarnation: 1, Term: 1}},
		{putTemplate},
		{putGroup},
		{putTemplate, putGroup},
		{launch},
		{launch, report(launched, fsm.Starting), report(launched, fsm.Running)},
		{launch, report(launched, fsm.Starting), report(launched, fsm.Running)},
		{report(i, fsm.Failed)},
		{fsm.StopInstances{Instances: []string{i.ID}}},
	}
	if r.IntN(40) == 0 {
		choices = [][]fsm.Command{
			{fsm.RaiseLevel{To: min(s.Level()+3, fsm.NewestLevel)}},
			{fsm.RemoveNode{Node: node}},
			{fsm.DeleteGroup{Group: group}, fsm.RemoveGroup{Group: group}},
		}
	}
	return choices[r.IntN(len(choices))]
}
