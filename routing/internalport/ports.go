// Package internalport tells a node's instances where they reach internal services and durable keys, and has the proxy listen there.
// Processes use the node's loopback address, and containers the gateway of their bridge. It also decides whom a service refuses.
package internalport

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/routing"
	"github.com/pacelinehq/paceline/scaling/driver/docker"
)

// The pause between two passes over the bridges doubles from bridgesFirst to bridgesEvery. It begins short,
// because containers that have outlived the node's last process wait for their links.
const (
	bridgesFirst = 25 * time.Millisecond
	bridgesEvery = 2 * time.Second
)

// Proxy is the part of the proxy that serves internal services.
type Proxy interface {
	InternalPortOpen(addr netip.Addr, port int) bool
	PortErrors() map[int]string
	OpenBridge(addr netip.Addr, device string) error
	CloseBridge(addr netip.Addr, device string)
}

// Engine is a driver whose instances reach the node at a bridge.
type Engine interface {
	Bridge(ctx context.Context, networks []string) (docker.Bridge, error)
}

// Neighbors are the cluster's nodes on this machine. Only one of them can open a port at an address that they share.
type Neighbors interface {
	// Open returns the subset of ports that one of them has open at a gateway.
	Open(ctx context.Context, gateway netip.Addr, ports []int) []int
}

// Config is what [Ports] is made of.
type Config struct {
	Node      string
	State     func() *fsm.State
	Loopback  netip.Addr
	KeysPort  int
	Proxy     Proxy
	Engine    Engine // nil without --docker
	Neighbors Neighbors
	Log       *slog.Logger
}

// Ports implements [agent.InternalPorts].
//
// A bridge is opened for the first linked container on it, and stays open until its device or address is gone:
// the containers of another node on this machine may depend on it.
type Ports struct {
	cfg Config

	mu sync.Mutex
	// open has the bridges that the proxy was given, each with the networks that it serves; see networksOf.
	open map[docker.Bridge]map[string]bool
}

// New returns the internal ports of a node.
func New(cfg Config) *Ports { return &Ports{cfg: cfg, open: map[docker.Bridge]map[string]bool{}} }

// OfServices returns the ports of all internal services.
func OfServices(s *fsm.State) map[int]bool {
	ports := map[int]bool{}
	for _, g := range s.Groups.All() {
		if g.Service.IsInternal() {
			ports[g.Service.Internal.Port] = true
		}
	}
	return ports
}

// networksOf returns a key for the networks of a template's containers.
func networksOf(t *fsm.Template) string { return strings.Join(t.SecurityGroups, ",") }

// Host implements [agent.InternalPorts]. For containers it opens their bridge.
func (p *Ports) Host(ctx context.Context, t *fsm.Template) (string, error) {
	if t.Driver != fsm.DriverDocker {
		return p.cfg.Loopback.String(), nil
	}
	if p.cfg.Engine == nil {
		return "", fsm.Errorf(fsm.Unavailable, "driver", t.Driver, "is not available on node %s", p.cfg.Node)
	}

	b, err := p.cfg.Engine.Bridge(ctx, t.SecurityGroups)
	if err != nil {
		return "", err
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	err = p.cfg.Proxy.OpenBridge(b.Gateway, b.Device)
	if err != nil {
		return "", err
	}

	if p.open[b] == nil {
		p.open[b] = map[string]bool{}
		p.cfg.Log.Info("opened internal services to containers", "bridge", b.Device, "address", b.Gateway)
	}
	p.open[b][networksOf(t)] = true
	return b.Gateway.String(), nil
}

// Check implements [agent.InternalPorts]. The listener of another node of this cluster on this machine counts too,
// but not for durable keys: that node may be behind, and still have the port open for a service.
func (p *Ports) Check(ctx context.Context, host string, port int) error {
	addr, err := netip.ParseAddr(host)
	if err != nil {
		return err
	}

	if p.cfg.Proxy.InternalPortOpen(addr, port) {
		return nil
	}

	problem := p.cfg.Proxy.PortErrors()[port]
	isForKeys := port == p.cfg.KeysPort && !OfServices(p.cfg.State())[port]
	if problem != "" && !isForKeys && slices.Contains(p.cfg.Neighbors.Open(ctx, addr, []int{port}), port) {
		return nil
	}
	return errors.New(cmp.Or(problem, "the proxy has not opened it"))
}

// Address returns where the node's relays reach an internal port, or "" if that is not open.
func (p *Ports) Address(ctx context.Context, port int) string {
	addr, hasRelayAddr := routing.RelayAddr(p.cfg.Loopback)
	if hasRelayAddr && p.cfg.Proxy.InternalPortOpen(addr, port) {
		return net.JoinHostPort(addr.String(), strconv.Itoa(port))
	}

	host := p.cfg.Loopback.String()
	if p.Check(ctx, host, port) != nil {
		return ""
	}
	return net.JoinHostPort(host, strconv.Itoa(port))
}

// PortErrors returns the ports that clients cannot reach, each with the reason. It leaves out an internal port that is open on loopback, and that
// some node of this cluster has open on each bridge.
func (p *Ports) PortErrors() map[int]string {
	problems := p.cfg.Proxy.PortErrors()

	var served []int
	for port := range problems {
		if p.cfg.Proxy.InternalPortOpen(p.cfg.Loopback, port) {
			served = append(served, port)
		}
	}

	for _, b := range p.bridges() {
		isMissing := func(port int) bool { return !p.cfg.Proxy.InternalPortOpen(b.Gateway, port) }
		if slices.ContainsFunc(served, isMissing) {
			shared := p.cfg.Neighbors.Open(context.Background(), b.Gateway, served)
			served = slices.DeleteFunc(served, func(port int) bool { return isMissing(port) && !slices.Contains(shared, port) })
		}
	}

	for _, port := range served {
		delete(problems, port)
	}
	return problems
}

func (p *Ports) bridges() []docker.Bridge {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Collect(maps.Keys(p.open))
}

// Run keeps the bridges of this node's linked containers open, through restarts of the node and of the engine.
// It follows the state, not the agent, which does nothing without a quorum.
func (p *Ports) Run(ctx context.Context) {
	if p.cfg.Engine == nil {
		return
	}

	var failures map[string]string
	backoff := async.Backoff{First: bridgesFirst, Max: bridgesEvery}
	for pause := backoff.First; ; pause = backoff.Next(pause) {
		p.closeRemoved()
		failures = p.openMissing(ctx, failures)

		if !async.Sleep(ctx, pause) {
			return
		}
	}
}

// closeRemoved closes the bridges that the machine no longer has.
func (p *Ports) closeRemoved() {
	p.mu.Lock()
	defer p.mu.Unlock()

	for b := range p.open {
		if !b.Exists() {
			p.cfg.Proxy.CloseBridge(b.Gateway, b.Device)
			delete(p.open, b)
		}
	}
}

// openMissing opens the bridges that linked containers lack. It returns the failures by networks, and
// logs those that differ from the last pass's.
func (p *Ports) openMissing(ctx context.Context, before map[string]string) map[string]string {
	failures := map[string]string{}
	for networks, t := range linkedContainers(p.cfg.State(), p.cfg.Node) {
		if p.serves(networks) {
			continue
		}

		_, err := p.Host(ctx, t)
		if err == nil || ctx.Err() != nil {
			continue
		}

		failures[networks] = err.Error()
		if before[networks] != err.Error() {
			p.cfg.Log.Warn("containers cannot reach their links or durable keys; will retry", "template", t.Name, "error", err)
		}
	}
	return failures
}

func (p *Ports) serves(networks string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()

	for _, served := range p.open {
		if served[networks] {
			return true
		}
	}
	return false
}

// linkedContainers returns a template for each set of networks on which a node has linked containers: instances or runs.
// An instance with durable keys counts as linked.
func linkedContainers(s *fsm.State, node string) map[string]*fsm.Template {
	templates := map[string]*fsm.Template{}
	add := func(r fsm.Release, isDurable bool) {
		t, err := s.TemplateAt(r.Template, r.Version)
		if err == nil && t.Driver == fsm.DriverDocker && (len(t.Links) > 0 || isDurable) {
			templates[networksOf(t)] = t
		}
	}

	for _, i := range s.Instances.All() {
		if i.Node == node && !i.State.Terminal() {
			g, exists := s.Groups.Get(i.Group)
			add(i.Release(), exists && g.Service.IsDurable())
		}
	}
	for _, r := range s.Runs.All() {
		if r.Node == node && !r.State.Terminal() {
			add(r.Release, false)
		}
	}
	return templates
}
