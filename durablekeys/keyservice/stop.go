package keyservice

import (
	"context"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

const idlePoll = 20 * time.Millisecond

// Proxies returns, by node, those of some instances to which its proxy has requests in flight.
type Proxies interface {
	Busy(ctx context.Context, instances []string) map[string][]string
}

// Owners returns the node's running instances that have durable keys.
func Owners(s *fsm.State, node string) (owners []*fsm.Instance) {
	for name, g := range s.Groups.All() {
		if !g.Service.IsDurable() {
			continue
		}
		for _, i := range s.InstancesOf(name) {
			if _, isRouted := i.Endpoint(); isRouted && i.Node == node {
				owners = append(owners, i)
			}
		}
	}
	return owners
}

// AwaitRequests waits until other nodes have no requests at this node's owners, which lose their storage when the node
// stops. Once the stop is announced, those proxies hold new ones until the keys have moved or the node is back.
func (s *Service) AwaitRequests(ctx context.Context, proxies Proxies, timeout time.Duration) {
	state := s.cfg.Cluster.State()
	if row, exists := state.Nodes.Get(s.cfg.Node); !exists || !row.Stopping {
		return
	}
	var ids []string
	for _, i := range Owners(state, s.cfg.Node) {
		ids = append(ids, i.ID)
	}

	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for len(ids) > 0 && s.isUsedByOthers(proxies.Busy(ctx, ids)) && async.Sleep(ctx, idlePoll) {
	}
	if ctx.Err() != nil {
		s.cfg.Log.Warn("requests for durable keys did not finish in time; they may fail", "waited", timeout)
	}
}

func (s *Service) isUsedByOthers(busyByNode map[string][]string) bool {
	for node, busy := range busyByNode {
		if node != s.cfg.Node && len(busy) > 0 {
			return true
		}
	}
	return false
}
