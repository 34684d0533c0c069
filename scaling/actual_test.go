package scaling_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/scaling"
	"github.com/pacelinehq/paceline/scaling/policy"
)

// TestWhyNamesWhatLimitsTheSize has three nodes, each with capacity for one instance.
func TestWhyNamesWhatLimitsTheSize(t *testing.T) {
	run := func(c *fsmtest.Cluster, group string, nodes ...int) {
		for _, n := range nodes {
			c.Run(group, fmt.Sprint(group, n), fmt.Sprint("n", n), fsmtest.Address, fsm.Healthy)
		}
	}
	kill := func(c *fsmtest.Cluster) {
		c.Must(fsm.ReportInstances{Node: "n1", NodeIncarnation: 1, Reports: []fsm.InstanceReport{{ID: "pay1", State: fsm.Failed, Reason: "killed by signal KILL"}}})
	}

	for name, c := range map[string]struct {
		desired int
		prepare func(*fsmtest.Cluster)
		after   time.Duration
		want    []string
		not     string
	}{
		"3 of 10 fit": {
			10, func(c *fsmtest.Cluster) { run(c, "pay", 1, 2, 3) }, 0,
			[]string{"pay has 3 of 10 desired instances healthy: no node can run more", "7 instances cannot be placed: ", "2500 MiB", "maxSize allows 10, but raising it would not help", "add a node"},
			"scales out",
		},
		"another group has taken its place": {
			1, func(c *fsmtest.Cluster) { run(c, "pay", 1); kill(c); run(c, "worker", 1, 2, 3) }, 46 * time.Second,
			[]string{"pay has 0 of 1 desired instance healthy: no node can run more", "1 instance cannot be placed: "},
			"stays at",
		},
		"launches fail": {
			1, func(c *fsmtest.Cluster) { run(c, "pay", 1); kill(c) }, 0,
			[]string{"pay has 0 of 1 desired instance healthy: instances are failing", "1 failure in a row", "killed by signal KILL", "paceline group status pay"},
			"add a node",
		},
		"it is only starting": {
			1, func(c *fsmtest.Cluster) { c.Run("pay", "pay1", "n1", fsmtest.Address, fsm.Unknown) }, 0,
			[]string{"pay stays at (0 healthy, 1 starting)", "scales out"}, "failing",
		},
		"protected workers delay a scale-in": {
			1, func(c *fsmtest.Cluster) {
				run(c, "pay", 1, 2)
				c.Must(fsm.ProtectInstance{Instance: "pay1", Protect: true}, fsm.ProtectInstance{Instance: "pay2", Protect: true})
			}, 0,
			[]string{"pay has 2 instances instead of 1: protected instances delay the scale-in", "2 instances protected"}, "stays at",
		},
		"all run": {3, func(c *fsmtest.Cluster) { run(c, "pay", 1, 2, 3) }, 0, []string{"pay stays at\n", "scales out"}, "not help"},
	} {
		cluster := fsmtest.New()
		cluster.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel})
		for _, node := range []string{"n1", "n2", "n3"} {
			cluster.Must(fsm.RegisterNode{Node: fsm.Node{Name: node, Incarnation: 1, Drivers: []string{"process"}, Resources: fsm.Resources{CPU: 4, MemoryMiB: 4096}}})
		}
		cluster.Must(
			fsm.PutTemplate{Template: fsm.Template{Name: "big", Driver: "process", Command: fsm.SampleCommand, Resources: fsm.Resources{MemoryMiB: 2500}}},
			fsm.PutGroup{Group: fsm.Group{Name: "pay", Template: "big", MinSize: 1, MaxSize: 10, Desired: c.desired}},
			fsm.PutGroup{Group: fsm.Group{Name: "worker", Template: "big", MaxSize: 10}},
		)
		c.prepare(cluster)

		now := cluster.State().Time().Add(c.after)
		e, err := scaling.Explain(cluster.State(), "pay", now, scaling.DefaultLimits(), nil)
		if err != nil {
			t.Fatal(err)
		}
		why := fsm.Why{Group: "pay", Desired: c.desired, Summary: "pay stays at", Held: []string{"maxSize allows 10"}, Next: []string{"scales out"}}
		policy.ExplainActual(&why, e.Actual(), now)

		text := fmt.Sprintf("%s\n%q\n%q\n%q", why.Summary, why.Blocked, why.Held, why.Next)
		for _, want := range c.want {
			if !strings.Contains(text, want) || strings.Contains(text, c.not) {
				t.Errorf("%s: want %q and no %q in:\n%s", name, want, c.not, text)
			}
		}
	}
}
