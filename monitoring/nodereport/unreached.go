package nodereport

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling"
)

const (
	// maxStartupChecks bounds the instances that are checked. Further ones keep the health that the state has.
	maxStartupChecks = 1000
	// startupCheckTimeout bounds one check, and startupChecksTimeout all.
	startupCheckTimeout  = time.Second
	startupChecksTimeout = 3 * time.Second
)

// Cluster is what [Unreached] needs of the cluster.
type Cluster interface {
	State() *fsm.State
	// Confirmed reports whether a leader has confirmed the state since the node started.
	Confirmed() bool
}

// Unreached checks the instances that the state calls healthy, while no leader has confirmed that state.
// It may be from before a power cut.
type Unreached struct {
	Node    string
	Cluster Cluster
	// IsGone checks an instance of this node, and Witness those of others.
	IsGone  func(ctx context.Context, id string) bool
	Witness scaling.Witness

	found atomic.Pointer[map[string]bool]
}

// Check finds the instances that do not run or accept no connection. One that cannot be checked is not among them.
func (u *Unreached) Check(ctx context.Context) { u.found.Store(new(u.find(ctx))) }

// Found returns what Check has last found, until a leader confirms the state.
func (u *Unreached) Found() map[string]bool {
	found := u.found.Load()
	if found == nil || u.Cluster.Confirmed() {
		return nil
	}
	return *found
}

func (u *Unreached) find(ctx context.Context) map[string]bool {
	if u.Cluster.Confirmed() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, startupChecksTimeout)
	defer cancel()

	var mu sync.Mutex
	var checks sync.WaitGroup
	unreached, begun := map[string]bool{}, 0

	s := u.Cluster.State()
	for id, i := range s.Instances.All() {
		if !i.Serves() || begun == maxStartupChecks {
			continue
		}

		begun++
		checks.Go(func() {
			if u.isUnreached(ctx, s, i) {
				mu.Lock()
				defer mu.Unlock()
				unreached[id] = true
			}
		})
	}
	checks.Wait()
	return unreached
}

func (u *Unreached) isUnreached(ctx context.Context, s *fsm.State, i *fsm.Instance) bool {
	if i.Node == u.Node {
		return !s.IsMachine(i) && u.IsGone(ctx, i.ID)
	}

	g, exists := s.Groups.Get(i.Group)
	if !exists || g.Service == nil { // it need not listen
		return false
	}
	by, err := u.Witness.Ask(ctx, i, fsm.HealthCheck{Type: fsm.CheckTCP, Timeout: fsm.Duration(startupCheckTimeout)})
	return by != "" && err != nil && ctx.Err() == nil
}
