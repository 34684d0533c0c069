package whatif

import (
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// PoolCost returns that of a pool's machines. A machine counts from its request until it is deleted,
// unless it was given up before the provider confirmed it.
func PoolCost(s *fsm.State, pool *fsm.NodePool, now time.Time) client.PoolCost {
	c := client.PoolCost{Pool: pool.Name, From: pool.CreatedAt}

	seconds := float64(pool.Status.NodeSeconds)
	for _, m := range s.MachinesOf(pool.Name) {
		hasFailed := m.State == fsm.PoolMachineDeleting && !m.Confirmed
		if m.State != fsm.PoolMachineDeleted && !hasFailed {
			c.Machines++
			seconds += max(now.Sub(m.RequestedAt).Seconds(), 0)
		}
	}
	c.MachineHours = seconds / time.Hour.Seconds()

	if pool.Price > 0 {
		c.PerHour = new(pool.Price * float64(c.Machines))
		c.Total = new(pool.Price * c.MachineHours)
	}
	return c
}
