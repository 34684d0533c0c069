package proxy

import (
	"errors"
	"io/fs"
	"net"
	"net/netip"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/sys/socket"
	"github.com/pacelinehq/paceline/routing"
)

// The values of [ListenError].Listener.
const (
	ListenerHTTP  = "http"
	ListenerHTTPS = "https"
)

// ListenError is the error of [New] when it cannot open the HTTP or the HTTPS listener. It wraps
// an [fsm.Error] with a remedy, and the system's error.
type ListenError struct {
	// Listener is [ListenerHTTP] or [ListenerHTTPS].
	Listener string
	Addr     string
	// Err is the system's error.
	Err error
}

// Error names the listener, its address and the cause.
func (e *ListenError) Error() string { return e.explained().Error() }

// Unwrap returns the error for users, and the system's.
func (e *ListenError) Unwrap() []error { return []error{e.explained(), e.Err} }

func (e *ListenError) explained() error {
	what, flag := "HTTP address", "--http-addr"
	if e.Listener == ListenerHTTPS {
		what, flag = "HTTPS address", "--https-addr"
	}
	return explainListenError(what, flag, e.Addr, e.Err, "stop the program that has the port, such as another web server, or set another "+flag)
}

// explainListenError adds a remedy to an error of [net.Listen]: hint, unless a permission is missing.
func explainListenError(what, flag, addr string, err error, hint string) error {
	if errors.Is(err, fs.ErrPermission) {
		hint = "ports below 1024 need CAP_NET_BIND_SERVICE, which the systemd unit grants; or set another " + flag
	}
	return fsm.Errorf(fsm.Unavailable, what, addr, "cannot listen: %v", err).WithHint("%s", hint)
}

// openFixed opens the listeners that the configuration names: all of them, or none.
func (s *ports) openFixed() error {
	cfg := &s.p.cfg
	for _, want := range []struct {
		kind listenerKind
		addr string
	}{{kindPublic, cfg.Addr}, {kindHTTP, cfg.HTTPAddr}, {kindHTTPS, cfg.HTTPSAddr}} {
		if want.addr == "" {
			continue
		}

		config := new(net.ListenConfig)
		if want.kind == kindHTTPS {
			config = socket.KeepAliveListenConfig()
		}
		at := endpoint{kind: want.kind, port: routing.Shared, protocol: fsm.ProtocolHTTP}
		nl, err := s.p.listenAt(at, want.addr, func() (net.Listener, error) { return config.Listen(s.p.life, "tcp", want.addr) })
		if err != nil {
			s.closeFixed()
			return fixedListenError(want.kind, want.addr, err)
		}
		s.fixed[want.kind] = &listener{p: s.p, l: nl, endpoint: at}
	}

	s.lentPort = lentPort(s.fixedAddr(kindHTTP), s.fixedAddr(kindPublic))
	return nil
}

// lentPort returns the port of the HTTP listener if a service could not open it at the traffic address, and otherwise 0.
// So a service at a private traffic address stays off an HTTP listener at another address.
func lentPort(httpAddr, trafficAddr string) int {
	plain, _ := netip.ParseAddrPort(httpAddr)
	traffic, _ := netip.ParseAddrPort(trafficAddr)
	overlaps := plain.Addr() == traffic.Addr() || plain.Addr().IsUnspecified() || traffic.Addr().IsUnspecified()
	if !traffic.IsValid() || !overlaps {
		return 0
	}
	return int(plain.Port())
}

func fixedListenError(kind listenerKind, addr string, err error) error {
	switch kind {
	case kindHTTP:
		return &ListenError{Listener: ListenerHTTP, Addr: addr, Err: err}
	case kindHTTPS:
		return &ListenError{Listener: ListenerHTTPS, Addr: addr, Err: err}
	}
	return explainListenError("traffic address", "--traffic-addr", addr, err,
		"is another node running on this machine? Choose other ports with --port-base, or set --traffic-addr")
}

func (s *ports) closeFixed() {
	for _, l := range s.fixed {
		_ = l.l.Close()
	}
}

// fixedAddr returns the address of a listener that the configuration names, or "".
func (s *ports) fixedAddr(kind listenerKind) string {
	if l := s.fixed[kind]; l != nil {
		return l.l.Addr().String()
	}
	return ""
}
