package proxy

import (
	"context"
	"fmt"
	"net"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/routing/oldproxy"
)

// In an upgrade in place, two proxies share the listening sockets for a moment. The older one then retires: it keeps
// its connections, but its state is frozen, so it soon accepts no request any more.
//
//	serving ── Retire ──► listeners closed, no keep-alive ── timing.drain ──► retired: only what is under way ──► Shutdown

// Usage returns what the proxy has open, without that of [Config].Predecessors, and without its memory.
func (p *Proxy) Usage() oldproxy.Usage {
	usage := oldproxy.Usage{Connections: p.conns.Len(), Instances: map[string]oldproxy.InstanceUsage{}}
	add := func(i *instance, isRouted bool) {
		sum := usage.Instances[i.id]
		sum.Node = i.node
		sum.Requests += i.requestsInFlight()
		sum.Streams += int(i.streams.Load())
		sum.Routed = sum.Routed || isRouted
		usage.Instances[i.id] = sum
	}

	p.plans.mu.Lock()
	defer p.plans.mu.Unlock()
	for _, i := range p.plans.departed {
		add(i, false)
	}
	for _, t := range p.plans.targets() {
		for _, u := range t.all {
			add(u.instance, !u.Draining)
		}
	}
	return usage
}

// predecessors returns what the retiring proxies of this node have open.
func (e *env) predecessors() oldproxy.Usage {
	if e.cfg.Predecessors == nil {
		return oldproxy.Usage{}
	}
	return e.cfg.Predecessors()
}

// Retire leaves the listening sockets to another proxy that has them too, and returns when the last connection or ctx
// has ended. Requests under way, tunnels and streams go on; Shutdown ends those that are left.
func (p *Proxy) Retire(ctx context.Context) {
	p.ports.drain()
	async.Sleep(ctx, p.timing.drain)
	p.awaitFirstRequests(ctx)

	p.wg.Go(func() { _ = p.h2.shutdown(p.life) }) // sends GOAWAY; its error says only that streams were left
	p.retired.Store(true)
	p.conns.Wait(ctx)
}

// awaitFirstRequests gives clients that are still in their handshake the time to send a request.
func (p *Proxy) awaitFirstRequests(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, p.timing.head)
	defer cancel()

	for {
		isAwaited := false
		p.conns.Each(func(c *conn) {
			isAwaited = isAwaited || (c.l.protocol != fsm.ProtocolTCP && c.requests.begun.Load() == 0)
		})
		if !isAwaited || !async.Sleep(ctx, 10*shutdownPoll) {
			return
		}
	}
}

// socketName identifies an endpoint to [Config].Listen. Later versions must keep these names.
func (e endpoint) socketName() string {
	switch {
	case e.kind == kindHTTP:
		return "proxy http"
	case e.kind == kindHTTPS:
		return "proxy https"
	case e.kind == kindInternal:
		return fmt.Sprintf("proxy internal %s:%d device %d", e.addr, e.port, e.deviceIndex)
	case e.kind == kindKeys:
		return fmt.Sprintf("proxy keys %s:%d device %d", e.addr, e.port, e.deviceIndex)
	}
	return fmt.Sprintf("proxy public %d", e.port)
}

// listenAt opens the socket of an endpoint, or takes it over.
func (e *env) listenAt(at endpoint, addr string, open func() (net.Listener, error)) (net.Listener, error) {
	if e.cfg.Listen == nil {
		return open()
	}
	return e.cfg.Listen(at.socketName(), addr, open)
}
