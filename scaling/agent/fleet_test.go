package agent_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/scaling"
	"github.com/pacelinehq/paceline/scaling/agent"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/fake"
)

// fleetGroups is the number of groups. Each has as many instances as there are nodes.
const fleetGroups = 10

// slowCluster takes a millisecond for each proposal, in which a node's next reports gather.
type slowCluster struct{ *fsmtest.Cluster }

// Propose implements [fsm.Cluster].
func (c slowCluster) Propose(ctx context.Context, cmd fsm.Command) (fsm.Result, error) {
	<-time.After(time.Millisecond)
	return c.Cluster.Propose(ctx, cmd)
}

// A node gets its ten instances at once, and reports their claims and then their starts. The order of goroutines decides
// how many reports go with the first entry of either kind, but the second has all others: at most four entries in any order.
func TestEntriesPerInstanceDoNotGrowWithTheFleet(t *testing.T) {
	const most = 0.5
	for _, nodes := range []int{50, 200} {
		t.Run(fmt.Sprint(nodes, " nodes"), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				each := float64(placeFleet(t, nodes)) / float64(nodes*fleetGroups)
				t.Logf("%.3f entries for each instance", each)
				if each > most {
					t.Errorf("want at most %.1f", most)
				}
			})
		})
	}
}

// placeFleet runs a reconciler and an agent for each node until all instances serve, and returns how many entries have
// written an instance.
func placeFleet(t *testing.T, nodes int) (entries int) {
	c := slowCluster{fsmtest.New()}
	c.Must(fsm.InitCluster{ID: "c1"}, fsm.RaiseLevel{To: fsm.NewestLevel})
	for k := range nodes {
		c.Node(fsm.Node{Name: fmt.Sprint("n", k)})
	}
	c.Template()
	for k := range fleetGroups {
		c.Must(fsm.PutGroup{Group: fsm.Group{Name: fmt.Sprint("g", k), Template: "web", MaxSize: nodes, Desired: nodes}})
	}

	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	for name, n := range c.State().Nodes.All() {
		drivers := []driver.Driver{fake.New("process", fake.Hooks{})}
		a := agent.New(agent.Config{Node: name, Incarnation: n.Incarnation, Cluster: c, Drivers: drivers})
		wg.Go(func() { _ = a.Run(ctx) }) // it ends with ctx
	}

	var ids atomic.Int64
	r := scaling.NewReconciler(scaling.ReconcilerConfig{NewID: func() string { return fmt.Sprintf("i%06d", ids.Add(1)) }}, c, nil)
	wg.Go(func() {
		if err := r.Run(ctx, fsmtest.Term); err != nil {
			t.Error(err)
		}
	})

	for deadline := time.Now().Add(time.Minute); countServing(c.State()) < nodes*fleetGroups; <-time.After(100 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("%d instances serve, want %d", countServing(c.State()), nodes*fleetGroups)
		}
	}

	for _, set := range c.Changes() {
		if slices.ContainsFunc(set.Changes, func(c fsm.Change) bool { return c.Table == fsm.TableInstances }) {
			entries++
		}
	}
	return entries
}

func countServing(s *fsm.State) (serving int) {
	for _, i := range s.Instances.All() {
		if i.Serves() {
			serving++
		}
	}
	return serving
}
