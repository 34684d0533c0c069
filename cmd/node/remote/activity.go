package remote

import (
	"context"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/agent"
)

// activityMaxAge is how long the result of one round of calls is reused.
const activityMaxAge = 500 * time.Millisecond

// ActivitySource is a proxy that reports what it has seen of a node's instances. idle is the time since one last
// completed a request, and negative if it never has.
type ActivitySource interface {
	Activity(node string, visit func(instance string, idle time.Duration, inUse bool))
}

// instanceActivity is what one proxy has seen of an instance. It has no point in time, because clocks differ.
type instanceActivity struct {
	Idle  *fsm.Duration `json:"idle,omitempty"`
	InUse bool          `json:"inUse,omitempty"`
}

// Activity asks all proxies about the instances of a node.
type Activity struct {
	cluster Cluster

	// turn is a lock that respects a context. It guards the newest round, which the checks of many instances share.
	turn    chan struct{}
	node    string
	endedAt time.Time
	seen    map[string]agent.Activity
}

// NewActivity returns the client.
func NewActivity(c Cluster) *Activity { return &Activity{cluster: c, turn: make(chan struct{}, 1)} }

// Serve responds for this node's proxy, which is nil if it has none.
func (a *Activity) Serve(proxy ActivitySource) {
	callActivity.Serve(a.cluster, func(_ context.Context, node string) (map[string]instanceActivity, error) {
		seen := map[string]instanceActivity{}
		if proxy == nil {
			return seen, nil
		}

		proxy.Activity(node, func(instance string, idle time.Duration, inUse bool) {
			one := instanceActivity{InUse: inUse}
			if idle >= 0 {
				one.Idle = new(fsm.Duration(idle))
			}
			seen[instance] = one
		})
		return seen, nil
	})
}

// Of returns the activity of a node's instances, by ID. A proxy that does not respond has seen none.
func (a *Activity) Of(ctx context.Context, node string) map[string]agent.Activity {
	select {
	case a.turn <- struct{}{}:
		defer func() { <-a.turn }()
	case <-ctx.Done():
		return nil
	}

	if a.node != node || time.Since(a.endedAt) > activityMaxAge {
		a.seen = a.gather(ctx, node)
		a.node, a.endedAt = node, time.Now()
	}
	return a.seen
}

// gather asks all proxies, and keeps the latest completed request of each instance.
func (a *Activity) gather(ctx context.Context, node string) map[string]agent.Activity {
	askedAt := time.Now()
	all := map[string]agent.Activity{}
	for _, seen := range callActivity.Gather(ctx, a.cluster, node) {
		for id, one := range seen {
			sum := all[id]
			sum.InUse = sum.InUse || one.InUse
			if one.Idle != nil && askedAt.Add(-one.Idle.Std()).After(sum.CompletedAt) {
				sum.CompletedAt = askedAt.Add(-one.Idle.Std())
			}
			all[id] = sum
		}
	}
	return all
}
