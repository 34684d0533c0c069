package sim

import (
	"context"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/cmd/node"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/store"
)

// hastyLeader gives up the instances of a down node too early.
type hastyLeader struct {
	node.Cluster
	bug Bug
}

// Propose implements [scaling.Cluster].
func (b *hastyLeader) Propose(ctx context.Context, c fsm.Command) (fsm.Result, error) {
	if down, is := c.(fsm.NodeDown); is && b.bug == BugUnaskedInstances {
		down.Responding = nil
		return b.Cluster.Propose(ctx, down)
	}

	if launch, is := c.(fsm.LaunchInstances); is && b.bug == BugEarlyRetirement {
		for id, i := range b.State().InstancesOf(launch.Group) {
			if b.State().IsRetained(i) {
				_, _ = b.Cluster.Propose(ctx, fsm.StopInstances{Instances: []string{id}, Term: launch.Term})
			}
		}
	}
	return b.Cluster.Propose(ctx, c)
}

// withoutDetour sends key requests on the lane of replication, which takes no detour.
type withoutDetour struct{ store.Cluster }

// Call implements [store.Cluster].
func (b withoutDetour) Call(ctx context.Context, node, method string, req []byte) ([]byte, error) {
	return b.CallData(ctx, node, method, req)
}

// CallFiles implements [store.Cluster].
func (b withoutDetour) CallFiles(ctx context.Context, node, method string, req []byte) ([]byte, error) {
	return b.CallData(ctx, node, method, req)
}

func (m *machine) wrapStore(c store.Cluster) store.Cluster {
	switch m.w.opt.Bug {
	case BugNoDetour:
		return withoutDetour{c}
	case BugSelfVouching:
		return selfVouching{c}
	case BugSilentForgetting:
		return silentlyForgetting{c}
	case BugKeptOrigin:
		return keepingOrigin{c, sync.OnceValue(time.Now)}
	}
	return c
}
