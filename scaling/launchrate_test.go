package scaling_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/scaling"
)

// A node reports together what it is given together. So a placement's entries grow with the passes that it takes.
func TestLaunchRateGrowsWithTheFleet(t *testing.T) {
	const groupSize = 1000
	for name, tt := range map[string]struct {
		nodes, inZone, down int
		burst, want         int
	}{
		"a small fleet":            {3, 3, 0, 0, 50},
		"fifty nodes":              {50, 50, 0, 0, 50},
		"a hundred":                {100, 100, 0, 0, 100},
		"two hundred":              {200, 200, 0, 0, 200},
		"most are in another zone": {200, 60, 0, 0, 60},
		"some are down":            {200, 200, 80, 0, 120},
		"a burst is set":           {200, 200, 0, 10, 10},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFullFleet(t)
			for k := range tt.nodes {
				zone := "a"
				if k >= tt.inZone {
					zone = "b"
				}
				f.must(t, node(fmt.Sprint("n", k), zone, 64))
			}
			for k := range tt.down {
				n, _ := f.State().Nodes.Get(fmt.Sprint("n", k))
				f.must(t, fsm.NodeDown{Node: n.Name, Incarnation: n.Incarnation, Term: fsmtest.Term})
			}
			f.deploy(fsm.Group{Name: "web", Zones: []string{"a"}, MaxSize: groupSize, Desired: groupSize}, fsm.Resources{}, 0)

			for second := 1; second <= 2; second++ {
				for range 2 { // the second pass is within the window
					plan := scaling.Planner{Term: fsmtest.Term, NewID: f.id, Limits: scaling.Limits{LaunchBurst: tt.burst}}.Plan(f.State(), f.now)
					f.must(t, plan.Commands()...)
				}
				if got := f.State().Instances.Len(); got != second*tt.want {
					t.Fatalf("%d instances are launched in %d s, want %d", got, second, second*tt.want)
				}
				f.now = f.now.Add(time.Second)
			}
		})
	}
}
