package proxy

import (
	"errors"
	"maps"
	"net"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing"
)

// ports keeps the listeners open that the newest plan wants, and tells the cluster of those that it cannot open.
type ports struct {
	p      *Proxy
	shared *listener

	mu     sync.Mutex
	open   map[int]*listener // the services' own
	failed map[int]string    // why a port is not open

	reporting atomic.Bool
	reported  map[int]string // failed, as the cluster knows it; of whoever has set reporting
}

// adjust opens the ports that services want and closes the others.
func (s *ports) adjust() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.shared.draining.Load() {
		return
	}
	pl, wanted := s.p.plans.current.Load(), map[int]string{}
	for _, w := range pl.routes.Ports() {
		wanted[w.Port] = w.Protocol
	}
	for port, l := range s.open {
		if wanted[port] != l.protocol {
			l.drain()
			delete(s.open, port)
		}
	}
	failed := map[int]string{}
	for port, protocol := range wanted {
		if err := s.listen(port, protocol); err != nil {
			failed[port] = err.Error()
			continue
		}
		s.open[port].idle.Store(int64(pl.idle[port]))
	}
	s.failed = failed
	s.shared.idle.Store(int64(pl.idle[routing.Shared]))
}

// listen opens a port unless it is open. It logs only the first of a row of failures.
func (s *ports) listen(port int, protocol string) error {
	if s.open[port] != nil {
		return nil
	}
	host, _, _ := net.SplitHostPort(s.p.cfg.Addr)
	nl, err := new(net.ListenConfig).Listen(s.p.life, "tcp", net.JoinHostPort(host, strconv.Itoa(port)))
	if err == nil {
		s.open[port] = &listener{p: s.p, l: nl, port: port, protocol: protocol}
		s.p.wg.Go(s.open[port].accept)
		return nil
	}
	if s.failed[port] == "" {
		s.p.log.Info("cannot listen on a service's port; will retry", "port", port, "err", err)
	}
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		return errno // the rest says again which port it is
	}
	return err
}

// drain drains all listeners. No port is opened afterwards.
func (s *ports) drain() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.shared.drain()
	for _, l := range s.open {
		l.drain()
	}
}

// endKeepAlive ends keep-alive on all listeners, which stay open. No port is opened afterwards.
func (s *ports) endKeepAlive() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.shared.endKeepAlive()
	for _, l := range s.open {
		l.endKeepAlive()
	}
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
	if cfg.Proposer == nil || cfg.Cluster.State().Level() < fsm.LevelTruth || s.reporting.Swap(true) {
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
