package proxy

import (
	"net/http"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/routing/http1"
)

// noteResponse records the head of a response as a sign that the instance works. A client error may come from
// a layer in front of what hangs, and an accepted TCP connection from the kernel, so neither counts.
func (c *upConn) noteResponse(now time.Duration) {
	isRejectedCall := c.call != nil && slices.ContainsFunc(c.resp.Fields, isGRPCError)
	if c.resp.Status < http.StatusBadRequest && !isRejectedCall {
		c.inst.completedAt.Store(max(int64(now), 1))
	}
}

// isGRPCError reports whether a field of a response's head says that a gRPC call has failed.
func isGRPCError(f http1.Field) bool {
	return http1.EqualName(f.Name, "grpc-status") && string(f.Value) != "0"
}

// Activity calls visit for each instance on a node. idle is the time since it last responded with a status below 400,
// and negative if it never has. inUse is set while its service has requests in flight at this proxy.
func (p *Proxy) Activity(node string, visit func(instance string, idle time.Duration, inUse bool)) {
	for _, t := range p.plans.targets() {
		for id, u := range t.all {
			if u.Node != node {
				continue
			}

			idle := time.Duration(-1)
			if at := u.completedAt.Load(); at != 0 {
				idle = max(p.clock.now()-time.Duration(at), 0)
			}
			visit(id, idle, t.stats.inflight.Load() > 0)
		}
	}
}
