package diagnosis_test

import (
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

// setPool gives the cluster the pool "workers" with machines.
func (c *cluster) setPool(p fsm.NodePool, machines ...*fsm.PoolMachine) {
	p.Name, p.Max = "workers", 2
	for _, m := range machines {
		m.Pool = p.Name
	}
	c.Replace(fsmtest.WithPoolRows(c.State(), []*fsm.NodePool{&p}, machines))
}

func TestFindingsOfPools(t *testing.T) {
	const secret = "token canary"
	c := newCluster(t)
	now := c.in.Now

	backoff := func(until time.Time) map[string]fsm.NodePoolBackoff {
		return map[string]fsm.NodePoolBackoff{"b": {Failures: 2, Until: until, Error: secret}}
	}
	for _, x := range []struct {
		status fsm.NodePoolStatus
		want   []string
	}{
		{fsm.NodePoolStatus{ProviderError: secret}, []string{"pool_provider_failing workers"}},
		{fsm.NodePoolStatus{Mismatch: "w1 has 2 cores"}, []string{"pool_node_mismatch workers"}},
		{fsm.NodePoolStatus{Backoffs: backoff(now.Add(-time.Minute))}, []string{"pool_backing_off workers"}},
		{fsm.NodePoolStatus{Backoffs: backoff(now.Add(-time.Hour))}, nil},
		{fsm.NodePoolStatus{AtMax: "web lacks a node"}, []string{"pool_at_max workers"}},
		{fsm.NodePoolStatus{Waiting: []string{"w1 stays: a keyspace is at its max"}}, nil},
		{fsm.NodePoolStatus{Unknown: map[string]time.Time{"w9": now}}, []string{"pool_unknown_machines workers"}},
	} {
		c.setPool(fsm.NodePool{Status: x.status})
		for _, p := range c.expect(x.want...) {
			if strings.Contains(p.Message+p.Hint, secret) {
				t.Errorf("viewers see the provider's text: %+v", p)
			}
		}
	}

	c.setPool(fsm.NodePool{Suspended: true})
	c.expect("pool_suspended workers")
}

func TestMachinesThatDoNotGo(t *testing.T) {
	c := newCluster(t)
	c.addNode("w2")
	c.setPool(fsm.NodePool{},
		&fsm.PoolMachine{ID: "w1", State: fsm.PoolMachineDeleting, Since: c.in.Now},
		&fsm.PoolMachine{ID: "w2", State: fsm.PoolMachineDraining, Since: c.in.Now})
	c.expectQuiet(5 * time.Minute)

	c.pass(10 * time.Minute)
	c.expect("pool_delete_stuck workers", "pool_drain_stuck workers")

	c.setPool(fsm.NodePool{}, &fsm.PoolMachine{ID: "w3", State: fsm.PoolMachineJoined})
	c.expect("pool_machine_kept workers")
}

func TestNodeThatAPoolRemovesIsNoProblem(t *testing.T) {
	c := newCluster(t)
	c.addNode("w1")
	c.markDown("w1")

	c.setPool(fsm.NodePool{}, &fsm.PoolMachine{ID: "w1", State: fsm.PoolMachineJoined})
	contains(t, c.expect("node_down w1")[0].Hint, "paceline pool discard workers w1")

	c.setPool(fsm.NodePool{}, &fsm.PoolMachine{ID: "w1", State: fsm.PoolMachineDeleting, Since: c.in.Now})
	c.expect()
}

func TestNoCapacityNamesThePool(t *testing.T) {
	c := newCluster(t)
	c.in.Explain = func(string) diagnosis.Explanation {
		return diagnosis.Explanation{Sentence: "no node has capacity", Unplaced: 1}
	}
	c.Must(fsm.SetDesired{Group: "web", To: 4})
	c.setPool(fsm.NodePool{})
	c.pass(20 * time.Second)
	contains(t, c.expect("no_capacity web")[0].Hint, "paceline pool why workers")
}
