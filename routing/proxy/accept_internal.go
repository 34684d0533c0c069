package proxy

import (
	"context"
	"errors"
	"maps"
	"net"
	"net/netip"
	"syscall"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/sys/socket"
	"github.com/pacelinehq/paceline/routing"
)

// parseInternalAddr checks [Config].InternalAddr. The result is the zero Addr if there is none.
func parseInternalAddr(text string) (netip.Addr, error) {
	if text == "" {
		return netip.Addr{}, nil
	}
	addr, err := netip.ParseAddr(text)
	if err != nil || !addr.IsLoopback() {
		return netip.Addr{}, fsm.Errorf(fsm.Invalid, "internal address", text, "is not a loopback IP address").
			WithHint("set --internal-addr to an address such as 127.0.0.1, without a port")
	}
	return addr.Unmap(), nil
}

// OpenBridge makes all internal ports also listen at the address of a bridge for containers, now and
// from now on. They accept only what arrives through that device, and not from a neighbour that routes
// to the address. It needs Linux, and may be called again with the same arguments.
//
// It does not fail for a port that is taken; see [Proxy.InternalPortOpen].
func (p *Proxy) OpenBridge(addr netip.Addr, device string) error {
	if !addr.IsValid() || addr.IsUnspecified() || device == "" {
		return fsm.Errorf(fsm.Invalid, "bridge", device, "needs the name and the IP address of a network device")
	}

	err := p.ports.addBridge(addr.Unmap(), device)
	if err != nil {
		return fsm.Errorf(fsm.Unavailable, "bridge", device, "cannot be used for internal services at %s: %v", addr, err).
			WithHint("links and durable keys of containers need Linux 5.7 or later, and a Docker bridge in the node's own network namespace")
	}
	p.ports.adjust()
	return nil
}

// CloseBridge undoes [Proxy.OpenBridge], unless the address has been given to another device since.
func (p *Proxy) CloseBridge(addr netip.Addr, device string) {
	s := p.ports
	s.mu.Lock()
	if s.bridges[addr.Unmap()] == device {
		delete(s.bridges, addr.Unmap())
	}
	s.mu.Unlock()

	s.adjust()
}

// InternalPortOpen reports whether the proxy listens on the port of an internal service, or of durable keys, at an
// address: [Config].InternalAddr, the address for relays, or that of a bridge. A service that has given up the port of durable keys does not
// count there, although its listener is open until the next plan: an owner would send it its token.
func (p *Proxy) InternalPortOpen(addr netip.Addr, port int) bool {
	s := p.ports
	s.mu.Lock()
	defer s.mu.Unlock()
	for e := range s.open {
		if e.kind.isLocal() && e.addr == addr.Unmap() && e.port == port {
			return e.kind == kindKeys || port != p.cfg.KeysPort || hasInternalPort(p.cfg.Cluster.State(), e.group, port)
		}
	}
	return false
}

// hasKeyClients reports whether an instance of this node may call the port of durable keys, even if its group no longer has any.
func (p *Proxy) hasKeyClients() bool {
	keys, knows := p.cfg.Keys.(durablekeys.ClientTracker)
	return knows && keys.HasClients(p.cfg.Cluster.State())
}

func hasInternalPort(s *fsm.State, group string, port int) bool {
	g, exists := s.Groups.Get(group)
	return exists && g.Service.IsInternal() && g.Service.Internal.Port == port
}

var errTooManyBridges = errors.New("the node has reached its limit of bridges")

// addBridge remembers a bridge, if a socket can be bound to it.
func (s *ports) addBridge(addr netip.Addr, device string) error {
	trial, err := listenOnDevice(s.p.life, netip.AddrPortFrom(addr, 0), device)
	if err != nil {
		return err
	}
	_ = trial.Close()

	s.mu.Lock()
	defer s.mu.Unlock()
	if s.bridges[addr] == "" && len(s.bridges) >= maxBridges {
		maps.DeleteFunc(s.bridges, func(_ netip.Addr, name string) bool { return s.deviceIndex(name) == 0 })
		if len(s.bridges) >= maxBridges {
			return errTooManyBridges
		}
	}
	s.bridges[addr] = device
	return nil
}

// internalEndpoints lists where the internal services and the durable keys of a plan listen. s.mu is held.
func (s *ports) internalEndpoints(pl *plan) (list []endpoint) {
	services := pl.routes.InternalPorts()
	hasKeys := s.hasKeyClients || (pl.hasDurableKeys && s.p.cfg.Keys != nil)
	if len(services) == 0 && !hasKeys {
		return nil
	}

	var places []endpoint
	if s.loopback.IsValid() {
		places = append(places, endpoint{addr: s.loopback})
	}
	for addr, device := range s.bridges {
		index := s.deviceIndex(device)
		if index != 0 && addr != s.loopback {
			places = append(places, endpoint{addr: addr, device: device, deviceIndex: index})
		}
	}

	for _, service := range services {
		for _, e := range places {
			e.kind, e.port, e.protocol, e.group = kindInternal, service.Port, service.Protocol, service.Group
			list = append(list, e)
		}

		if addr, hasRelayAddr := routing.RelayAddr(s.loopback); hasRelayAddr {
			list = append(list, endpoint{kind: kindInternal, port: service.Port, protocol: service.Protocol, group: service.Group, addr: addr, isForRelays: true})
		}
	}
	if !hasKeys {
		return list
	}

	for _, e := range places {
		e.kind, e.port, e.protocol = kindKeys, s.p.cfg.KeysPort, fsm.ProtocolHTTP
		list = append(list, e)
	}
	return list
}

// deviceIndex returns the index of a network device, or 0 if there is no such device. While the
// system cannot tell, as when descriptors have run out, it is that of the open listeners. s.mu is held.
func (s *ports) deviceIndex(device string) int {
	index, err := socket.LookUpDevice(device)
	if err == nil || errors.Is(err, syscall.ENODEV) {
		return index
	}
	for e := range s.open {
		if e.device == device {
			return e.deviceIndex
		}
	}
	return 0
}

// listenOnDevice listens for connections that arrive through a network device. It never falls back to an unbound socket.
func listenOnDevice(ctx context.Context, addr netip.AddrPort, device string) (net.Listener, error) {
	config := net.ListenConfig{Control: func(_, _ string, raw syscall.RawConn) error {
		var bindErr error
		err := raw.Control(func(fd uintptr) { bindErr = socket.BindToDevice(fd, device) })
		return errors.Join(err, bindErr)
	}}
	config.SetMultipathTCP(false) // older kernels ignore the device for its subflows
	return config.Listen(ctx, "tcp", addr.String())
}

// exposure is a period in which a service admits everybody whom it has admitted since its beginning. It ends when the
// service turns internal, narrows its access rules, or is removed.
type exposure struct {
	ended context.Context
	end   context.CancelFunc
}

// exposureOf returns the exposure of a new target, and ends that of the one before if it does not go on.
func exposureOf(t, before *target) (e exposure) {
	if before != nil && !before.spec.IsInternal() {
		hasNewPasswords := t.stamp.passwords != "" && t.stamp.passwords != before.stamp.passwords
		if !hasNewPasswords && !narrowsAccess(&before.spec, &t.spec) {
			return before.exposure
		}
		before.exposure.end()
	}

	e.ended, e.end = context.WithCancel(context.Background())
	if t.spec.IsInternal() {
		e.end()
	}
	return e
}

// closeWhenInternal closes the instance's side of a tunnel or stream of a public listener once the exposure of the target
// that admitted it has ended, which may be at once. The client's other streams go on. stop reports false if that has happened.
func (c *party) closeWhenInternal(t *target, uc *upConn) (stop func() bool) {
	if c.at.kind.isLocal() {
		return neverClosed
	}
	return context.AfterFunc(t.exposure.ended, func() { _ = uc.Conn.Close() })
}

func neverClosed() bool { return true }
