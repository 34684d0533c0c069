package remote

import (
	"context"

	"github.com/pacelinehq/paceline/fsm"
)

// RequestCounter is a proxy that reports its requests in flight to an instance, and whether it may send it more.
type RequestCounter interface {
	InFlight(instance string) (requests int, routed bool)
}

// InFlight asks all proxies which draining instances they still use.
type InFlight struct{ cluster Cluster }

// NewInFlight returns the client.
func NewInFlight(c Cluster) *InFlight { return &InFlight{cluster: c} }

// Serve responds for this node's proxy, which is nil if it has none.
func (f *InFlight) Serve(proxy RequestCounter) {
	callInFlight.Serve(f.cluster, func(_ context.Context, instances []string) ([]string, error) {
		busy := []string{}
		for _, id := range instances {
			if proxy != nil && f.uses(proxy, id) {
				busy = append(busy, id)
			}
		}
		return busy, nil
	})
}

// uses reports whether the proxy has requests in flight to an instance, or may get some. A node that has not heard of
// the drain is behind, and may begin to route to the instance while it catches up.
func (f *InFlight) uses(proxy RequestCounter, id string) bool {
	s := f.cluster.State()
	row, known := s.Instances.Get(id)
	if !known || (row.State.Active() && !isOnStoppingNode(s, row)) {
		return true
	}

	requests, routed := proxy.InFlight(id)
	return requests > 0 || routed
}

// isOnStoppingNode is the other reason to ask about an instance: an agent that stops waits for its owners of durable keys.
func isOnStoppingNode(s *fsm.State, i *fsm.Instance) bool {
	n, hasNode := s.Nodes.Get(i.Node)
	g, hasGroup := s.Groups.Get(i.Group)
	return hasNode && n.Stopping && hasGroup && g.Service.IsDurable()
}

// Busy returns, by node, the instances that its proxy still uses. A node that does not respond is left out,
// and the agent decides how long to wait for it.
func (f *InFlight) Busy(ctx context.Context, instances []string) map[string][]string {
	return callInFlight.Gather(ctx, f.cluster, instances)
}
