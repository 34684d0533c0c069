package sim

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// PoolEvent is something that a run with a pool counts: a fault, or one of these.
type PoolEvent string

// What happens in a run with a pool.
const (
	MachinesCreated        PoolEvent = "machines created"
	MachinesJoined         PoolEvent = "machines joined"
	MachinesDrained        PoolEvent = "machines drained"
	MachinesUndrained      PoolEvent = "machines undrained"
	MachinesDeleted        PoolEvent = "machines deleted"
	UnknownMachinesDeleted PoolEvent = "unknown machines deleted"
	ClusterKeyRenewals     PoolEvent = "cluster key renewals"
	KeysVerified           PoolEvent = "keys verified"
)

// LeaderLostAt returns the event of a leader's loss at a step, such as "before create" or "after draining".
func LeaderLostAt(step string) PoolEvent { return PoolEvent("leader lost " + step) }

// PoolStats counts the events of runs with a pool.
type PoolStats map[PoolEvent]int

func (s *PoolStats) add(o PoolStats) {
	if *s == nil {
		*s = PoolStats{}
	}
	for event, n := range o {
		(*s)[event] += n
	}
}

// Strikes returns how often a leader was killed or cut off.
func (s PoolStats) Strikes() (strikes int) {
	for event, n := range s {
		if strings.HasPrefix(string(event), string(LeaderLostAt(""))) {
			strikes += n
		}
	}
	return strikes
}

// String lists the counts by name.
func (s PoolStats) String() string {
	var parts []string
	for _, event := range slices.Sorted(maps.Keys(s)) {
		parts = append(parts, string(event)+": "+itoa(s[event]))
	}
	return strings.Join(parts, "; ")
}

// poolCounter collects [PoolStats] from many goroutines.
type poolCounter struct {
	mu     sync.Mutex
	counts PoolStats
}

func (c *poolCounter) count(event PoolEvent) { c.add(event, 1) }

func (c *poolCounter) add(event PoolEvent, n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.counts[event] += n
}

// poolChecks checks the committed log against the pool's limits as they were declared.
type poolChecks struct {
	w       *World
	counter *poolCounter
	// requests has the log time of each request for a machine.
	requests []time.Time
}

func isInstalledByHand(node string) bool { return !strings.HasPrefix(node, poolName+"-") }

// checkChange checks one changed row.
func (p *poolChecks) checkChange(s *fsm.State, c fsm.Change) {
	switch now := c.New().(type) {
	case *fsm.PoolMachine:
		old, _ := c.Old().(*fsm.PoolMachine)
		if now != nil {
			p.checkMachine(s, old, now)
		}
	case *fsm.ClusterInfo:
		old, _ := c.Old().(*fsm.ClusterInfo)
		if old != nil && !old.KeyRenewalOwed.IsZero() && now.KeyRenewalOwed.IsZero() {
			p.counter.count(ClusterKeyRenewals)
		}
	}

	if c.Table == fsm.TableNodes && isInstalledByHand(c.Key) {
		if n, exists := s.Nodes.Get(c.Key); !exists || n.Drained() {
			p.w.violate("a person's node stays", "%s is drained or removed at index %d", c.Key, s.Index())
		}
	}
}

func (p *poolChecks) checkMachine(s *fsm.State, old, now *fsm.PoolMachine) {
	switch {
	case old == nil && now.State == fsm.PoolMachineRequested:
		p.checkRate(s)
	case old == nil:
		if unknownFor := s.Time().Sub(p.w.began); unknownFor < fsm.UnknownMachineGrace {
			p.w.violate("grace period", "%s is deleted as unknown after %s", now.ID, unknownFor)
		}
	case old.State == now.State:
	case now.State == fsm.PoolMachineJoined && old.IsOnItsWay():
		p.counter.count(MachinesJoined)
	case now.State == fsm.PoolMachineJoined:
		p.counter.count(MachinesUndrained)
	case now.State == fsm.PoolMachineDraining:
		p.counter.count(MachinesDrained)
	case now.State == fsm.PoolMachineDeleted:
		p.counter.count(MachinesDeleted)
	}
}

func (p *poolChecks) checkRate(s *fsm.State) {
	p.requests = append(p.requests, s.Time())
	if len(p.requests) <= poolRate {
		return
	}

	if span := s.Time().Sub(p.requests[len(p.requests)-1-poolRate]); span < time.Minute {
		p.w.violate("pool rate", "%d machines were requested within %s at index %d, the rate is %d", poolRate+1, span, s.Index(), poolRate)
	}
}
