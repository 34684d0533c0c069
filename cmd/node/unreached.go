package node

import (
	"context"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

const (
	// maxStartupChecks bounds the instances that are checked. Further ones keep the health that the state has.
	maxStartupChecks = 1000
	// startupCheckTimeout bounds one check, and startupChecksTimeout all.
	startupCheckTimeout  = time.Second
	startupChecksTimeout = 3 * time.Second
)

// findUnreached checks the instances that the state calls healthy, while no leader has confirmed that state. It may be from
// before a power cut. It returns those that do not run or accept no connection; one that cannot be checked is not among them.
func (n *Node) findUnreached(ctx context.Context) map[string]bool {
	if n.cluster.Confirmed() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, startupChecksTimeout)
	defer cancel()

	var mu sync.Mutex
	var checks sync.WaitGroup
	unreached, begun := map[string]bool{}, 0

	s := n.cluster.State()
	for id, i := range s.Instances.All() {
		if !i.Serves() || begun == maxStartupChecks {
			continue
		}

		begun++
		checks.Go(func() {
			if n.isUnreached(ctx, s, i) {
				mu.Lock()
				defer mu.Unlock()
				unreached[id] = true
			}
		})
	}
	checks.Wait()
	return unreached
}

func (n *Node) isUnreached(ctx context.Context, s *fsm.State, i *fsm.Instance) bool {
	if i.Node == n.cfg.Name {
		return !s.IsMachine(i) && n.agent.IsGone(ctx, i.ID)
	}

	g, exists := s.Groups.Get(i.Group)
	if !exists || g.Service == nil { // it need not listen
		return false
	}
	by, err := n.witness().Ask(ctx, i, fsm.HealthCheck{Type: fsm.CheckTCP, Timeout: fsm.Duration(startupCheckTimeout)})
	return by != "" && err != nil && ctx.Err() == nil
}

// unreached returns what findUnreached has last found, until a leader confirms the state.
func (n *Node) unreached() map[string]bool {
	found := n.diagnostics.unreached.Load()
	if found == nil || n.cluster.Confirmed() {
		return nil
	}
	return *found
}
