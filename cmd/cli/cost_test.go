package cli_test

import (
	"github.com/rogpeppe/go-internal/testscript"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

// pricedPool gives the cluster a pool with a price, which has one new machine and ten hours of deleted ones.
func pricedPool(ts *testscript.TestScript, _ bool, _ []string) {
	c := clusterOf(ts)
	pool := &fsm.NodePool{Name: "workers", Price: 2, CreatedAt: c.Now(), Status: fsm.NodePoolStatus{NodeSeconds: 36000}}
	machine := &fsm.PoolMachine{ID: "workers-1", Pool: pool.Name, State: fsm.PoolMachineCreated, RequestedAt: c.Now()}
	c.Replace(fsmtest.WithPoolRows(c.State(), []*fsm.NodePool{pool}, []*fsm.PoolMachine{machine}))
}
