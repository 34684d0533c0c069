package proxy

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/pacelinehq/paceline/fsm"
)

// ports keeps the listeners open that the newest plan wants, and tells the cluster of those that it cannot open.
type ports struct {
	p        *Proxy
	fixed    map[listenerKind]*listener // those that the configuration names; constant after New
	loopback netip.Addr                 // [Config].InternalAddr
	// lentPort is the port of the HTTP listener if it also serves the services that name that port, or else 0. It is constant after New.
	lentPort int

	mu       sync.Mutex
	open     map[endpoint]*listener // the services' own and internal ports
	failed   map[int]string         // why a port is not open, at one of its addresses at least
	bridges  map[netip.Addr]string  // their devices
	stopping bool                   // no port is opened any more

	hasKeyClients bool // as of the last adjustment; guarded by mu

	reporting atomic.Bool
	reported  map[int]string // failed, as the cluster knows it; of whoever has set reporting
}

func newPorts(p *Proxy, loopback netip.Addr) *ports {
	return &ports{
		p: p, loopback: loopback, fixed: map[listenerKind]*listener{},
		open: map[endpoint]*listener{}, bridges: map[netip.Addr]string{}, reported: map[int]string{},
	}
}

// adjust opens the ports that services want and closes the others.
func (s *ports) adjust() {
	s.mu.Lock()
	defer s.mu.Unlock()
	pl := s.p.plans.current.Load()
	if s.stopping || pl == nil {
		return
	}

	// Closing comes first, because a port may move between a public and an internal address.
	s.hasKeyClients = s.p.hasKeyClients()
	wanted := s.wanted(pl)
	for e, l := range s.open {
		if !wanted[e] {
			l.drain()
			delete(s.open, e)
		}
	}

	failed := map[int]string{}
	for _, e := range s.byPriority(wanted, pl) {
		if err := s.listen(e); err != nil {
			failed[e.port] = max(failed[e.port], err.Error()) // the same one of several on each pass
		}
	}
	s.failed = failed

	s.each(func(l *listener) { l.idle.Store(int64(pl.idleTimeout(&l.endpoint))) })
}

// wanted returns where the services of a plan listen.
func (s *ports) wanted(pl *plan) map[endpoint]bool {
	wanted := map[endpoint]bool{}
	if s.p.cfg.Addr != "" {
		for _, own := range pl.routes.Ports() {
			if own.Port == s.lentPort && own.Protocol == fsm.ProtocolHTTP {
				continue
			}
			wanted[endpoint{kind: kindPublic, port: own.Port, protocol: own.Protocol}] = true
		}
	}
	for _, e := range s.internalEndpoints(pl) {
		wanted[e] = true
	}
	return wanted
}

// byPriority orders endpoints for opening, which matters only if a service has the port of durable keys too. The service
// gets it, unless this node has present or former owners of durable keys: they would send their tokens to it.
func (s *ports) byPriority(wanted map[endpoint]bool, pl *plan) []endpoint {
	var keys, services []endpoint
	isContested := false
	for e := range wanted {
		if e.kind == kindKeys {
			keys = append(keys, e)
			continue
		}
		services = append(services, e)
		isContested = isContested || e.port == s.p.cfg.KeysPort
	}

	if isContested && (s.hasKeyClients || pl.hasKeyOwnersOn(s.p.cfg.Node)) {
		return append(keys, services...)
	}
	return append(services, keys...)
}

// listen opens a port unless it is open, or its bridge is gone. It logs only the first of a row of failures.
func (s *ports) listen(e endpoint) error {
	if s.open[e] != nil {
		return nil
	}
	nl, err := s.bind(e)
	if err == nil {
		s.open[e] = &listener{p: s.p, l: nl, endpoint: e}
		s.p.wg.Go(s.open[e].accept)
		return nil
	}

	if e.device != "" && errors.Is(err, syscall.EADDRNOTAVAIL) { // the bridge has another address now, or none yet
		return nil
	}
	if s.failed[e.port] == "" {
		s.p.log.Info("cannot listen on a service's port; will retry", "port", e.port, "err", err)
	}
	errno, isErrno := errors.AsType[syscall.Errno](err) // the rest says again which port it is
	switch {
	case !isErrno:
		return err
	case e.device != "":
		return fmt.Errorf("%w (at %s on %s)", errno, e.addr, e.device)
	}
	return errno
}

func (s *ports) bind(e endpoint) (net.Listener, error) {
	host, _, _ := net.SplitHostPort(s.p.cfg.Addr)
	if e.kind.isLocal() {
		host = e.addr.String()
	}
	addr := net.JoinHostPort(host, strconv.Itoa(e.port))

	return s.p.listenAt(e, addr, func() (net.Listener, error) {
		if e.device != "" {
			return listenOnDevice(s.p.life, netip.AddrPortFrom(e.addr, uint16(e.port)), e.device)
		}
		return new(net.ListenConfig).Listen(s.p.life, "tcp", addr)
	})
}

// each calls do for every listener. s.mu is held.
func (s *ports) each(do func(*listener)) {
	for _, l := range s.fixed {
		do(l)
	}
	for _, l := range s.open {
		do(l)
	}
}

// drain drains all listeners. No port is opened afterwards.
func (s *ports) drain() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stopping = true
	s.each((*listener).drain)
	clear(s.open)
}

// endKeepAlive ends keep-alive on all listeners, which stay open. No port is opened afterwards.
func (s *ports) endKeepAlive() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stopping = true
	s.each((*listener).endKeepAlive)
}

// problems says why ports are not open.
func (s *ports) problems() map[int]string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Collect(maps.All(s.failed))
}

// report tells the cluster which ports this node cannot open, and which it can open
// again. What cannot be told now is told with a later pass.
func (s *ports) report() {
	cfg := &s.p.cfg
	if cfg.Proposer == nil || s.reporting.Swap(true) {
		return
	}
	s.p.wg.Go(func() {
		defer s.reporting.Store(false)
		failed := s.problems()
		for _, port := range slices.AppendSeq(slices.Collect(maps.Keys(failed)), maps.Keys(s.reported)) {
			if (failed[port] == "") == (s.reported[port] == "") {
				continue
			}
			if s.p.propose(fsm.ReportPort{Node: cfg.Node, Port: port, Problem: failed[port]}) != nil {
				return
			}
			if s.reported[port] = failed[port]; failed[port] == "" {
				delete(s.reported, port)
			}
		}
	})
}
