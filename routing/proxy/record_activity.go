package proxy

import "time"

// noteCompleted records a sign that the instance works: a response below 400, or a gRPC call that has ended well. A client
// error may come from a layer in front of what hangs, and an accepted TCP connection from the kernel, so neither counts.
func (i *instance) noteCompleted(now time.Duration) { i.completedAt.Store(max(int64(now), 1)) }

// noteHandledAlarm records the same sign for an alarm. It is kept apart, because it excuses no timeout of a client.
func (i *instance) noteHandledAlarm(now time.Duration) { i.handledAlarmAt.Store(max(int64(now), 1)) }

// Activity calls visit for each instance on a node. idle is the time since it last completed a request,
// and negative if it never has. inUse is set while its service has requests in flight at this proxy.
func (p *Proxy) Activity(node string, visit func(instance string, idle time.Duration, inUse bool)) {
	for _, t := range p.plans.targets() {
		for id, u := range t.all {
			if u.Node != node {
				continue
			}

			idle := time.Duration(-1)
			if at := max(u.completedAt.Load(), u.handledAlarmAt.Load()); at != 0 {
				idle = max(p.clock.Now()-time.Duration(at), 0)
			}
			visit(id, idle, t.stats.inflight.Load() > 0)
		}
	}
}
