package cluster_test

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/pacelinehq/paceline/cluster"
)

// A task may outlast its term, as when it waits for a provider's program.
func TestSlowTaskHoldsOnlyTheNextTasks(t *testing.T) { virtual(t, testSlowTaskHoldsOnlyTheNextTasks) }

func testSlowTaskHoldsOnlyTheNextTasks(t *testing.T) {
	stuck, release := context.WithCancel(t.Context())
	defer release()

	var starts atomic.Int32
	f := newFleet(t, 3)
	n := f.nodes[0]
	n.opened = func(c *cluster.Cluster) {
		c.WhileLeader("slow", func(context.Context, uint64) error {
			starts.Add(1)
			<-stuck.Done()
			return nil
		})
	}
	f.start(f.nodes...)
	f.transferTo("n1", f.leader)
	f.until("the task runs", func() bool { return starts.Load() == 1 })

	f.transferTo("n2", f.leader)
	f.transferTo("n1", f.leader)
	mustPut(t, n.Cluster, "t")
	_, err := n.StrongState(within(t))
	must(t, err)
	if starts.Load() != 1 {
		t.Error("the task runs twice at once")
	}

	release()
	f.until("the task runs again", func() bool { return starts.Load() == 2 })
}
