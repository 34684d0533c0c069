package nodepool_test

import (
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// requestThird raises the pool's minimum, and returns a reader of the machine that the pool requests.
func (c *calm) requestThird(pass func(time.Duration)) func() *fsm.PoolMachine {
	c.edit(func(p *fsm.NodePool) { p.Min = 3 })
	pass(time.Minute)

	for id := range c.State().PoolMachines.All() {
		if id != c.a && id != c.b {
			return func() *fsm.PoolMachine {
				m, _ := c.State().PoolMachines.Get(id)
				return m
			}
		}
	}
	c.t.Fatal("no machine was requested")
	return nil
}

func TestAMachineOfASlowCloudGetsItsJoinTimeout(t *testing.T) {
	withCalm(t, func(c *calm, pass func(time.Duration)) {
		c.hangs = true
		third := c.requestThird(pass)

		pass(8 * time.Minute)
		c.expectCreated("after 9m", 1)
		c.expectMachines("after 9m", map[string]bool{third().ID: true})

		pass(2 * time.Minute)
		c.expectMachines("after 11m", map[string]bool{third().ID: false})
		if !strings.Contains(third().Reason, "did not join") || len(c.pool().Status.Backoffs) == 0 {
			t.Errorf("the machine is %+v, and the pool's back-offs are %v", third(), c.pool().Status.Backoffs)
		}
	})
}

func TestACreateThatHangsAndCreatesNothingFails(t *testing.T) {
	withCalm(t, func(c *calm, pass func(time.Duration)) {
		c.hangs, c.createsNothing = true, true
		third := c.requestThird(pass)

		pass(fsm.MachineCreateWindow + time.Minute)
		if !strings.Contains(third().Reason, "could not create") || len(c.pool().Status.Backoffs) == 0 {
			t.Errorf("the machine is %+v, and the pool's back-offs are %v", third(), c.pool().Status.Backoffs)
		}
	})
}
