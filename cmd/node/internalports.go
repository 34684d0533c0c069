package node

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/cmd/node/remote"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/scaling/agent"
	"github.com/pacelinehq/paceline/scaling/driver/docker"
)

// The pause between two passes over the bridges doubles from bridgesFirst to bridgesEvery. It begins short,
// because containers that have outlived the node's last process wait for their links.
const (
	bridgesFirst = 25 * time.Millisecond
	bridgesEvery = 2 * time.Second
)

// internalProxy is the part of the proxy that serves internal services.
type internalProxy interface {
	remote.InternalListeners
	remote.PortOpener
	OpenBridge(addr netip.Addr, device string) error
	CloseBridge(addr netip.Addr, device string)
}

// bridgeFinder is a driver whose instances reach the node at a bridge.
type bridgeFinder interface {
	Bridge(ctx context.Context, networks []string) (docker.Bridge, error)
}

// internalPorts implements [agent.InternalPorts]. Processes reach internal services at the node's loopback address,
// and containers at the gateway of their bridge.
//
// A bridge is opened for the first linked container on it, and stays open until its device or address is gone:
// the containers of another node on this machine may depend on it.
type internalPorts struct {
	node     string
	state    func() *fsm.State
	loopback netip.Addr
	keysPort int
	proxy    internalProxy
	engine   bridgeFinder // nil without --docker
	shared   *remote.Bridges
	log      *slog.Logger

	mu sync.Mutex
	// open has the bridges that the proxy was given, each with the networks that it serves; see networksOf.
	open map[docker.Bridge]map[string]bool
}

func (n *Node) newInternalPorts() error {
	if n.proxy == nil {
		return nil
	}

	loopback, err := netip.ParseAddr(n.cfg.InternalAddr)
	if err != nil {
		return err
	}

	n.internal = &internalPorts{
		node: n.cfg.Name, state: n.cluster.State, loopback: loopback.Unmap(), keysPort: n.cfg.KeysPort, proxy: n.proxy, log: n.log,
		shared: remote.NewBridges(n.cluster, remote.NetworkStackID()), open: map[docker.Bridge]map[string]bool{},
	}
	for _, d := range n.drivers {
		if engine, ok := d.(bridgeFinder); ok {
			n.internal.engine = engine
		}
	}

	n.internal.shared.Serve(n.proxy)
	return nil
}

// agentInternalPorts avoids an interface that holds a nil pointer.
func (n *Node) agentInternalPorts() agent.InternalPorts {
	if n.internal == nil {
		return n.env.InternalPorts
	}
	return n.internal
}

// portOpener reports the ports that clients cannot reach at this node; nil without a proxy.
func (n *Node) portOpener() remote.PortOpener {
	if n.internal == nil {
		return nil
	}
	return n.internal
}

// networksOf returns a key for the networks of a template's containers.
func networksOf(t *fsm.Template) string { return strings.Join(t.SecurityGroups, ",") }

// Host implements [agent.InternalPorts]. For containers it opens their bridge.
func (p *internalPorts) Host(ctx context.Context, t *fsm.Template) (string, error) {
	if t.Driver != fsm.DriverDocker {
		return p.loopback.String(), nil
	}
	if p.engine == nil {
		return "", fsm.Errorf(fsm.Unavailable, "driver", t.Driver, "is not available on node %s", p.node)
	}

	b, err := p.engine.Bridge(ctx, t.SecurityGroups)
	if err != nil {
		return "", err
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	err = p.proxy.OpenBridge(b.Gateway, b.Device)
	if err != nil {
		return "", err
	}

	if p.open[b] == nil {
		p.open[b] = map[string]bool{}
		p.log.Info("opened internal services to containers", "bridge", b.Device, "address", b.Gateway)
	}
	p.open[b][networksOf(t)] = true
	return b.Gateway.String(), nil
}

// Check implements [agent.InternalPorts]. The listener of another node of this cluster on this machine counts too,
// but not for durable keys: that node may be behind, and still have the port open for a service.
func (p *internalPorts) Check(ctx context.Context, host string, port int) error {
	addr, err := netip.ParseAddr(host)
	if err != nil {
		return err
	}

	if p.proxy.InternalPortOpen(addr, port) {
		return nil
	}

	problem := p.proxy.PortErrors()[port]
	isForKeys := port == p.keysPort && !remote.InternalPorts(p.state())[port]
	if problem != "" && !isForKeys && slices.Contains(p.shared.Open(ctx, addr, []int{port}), port) {
		return nil
	}
	return errors.New(cmp.Or(problem, "the proxy has not opened it"))
}

// PortErrors implements [remote.PortOpener]. It leaves out an internal port that is open on loopback, and that
// some node of this cluster has open on each bridge.
func (p *internalPorts) PortErrors() map[int]string {
	problems := p.proxy.PortErrors()

	var served []int
	for port := range problems {
		if p.proxy.InternalPortOpen(p.loopback, port) {
			served = append(served, port)
		}
	}

	for _, b := range p.bridges() {
		isMissing := func(port int) bool { return !p.proxy.InternalPortOpen(b.Gateway, port) }
		if slices.ContainsFunc(served, isMissing) {
			shared := p.shared.Open(context.Background(), b.Gateway, served)
			served = slices.DeleteFunc(served, func(port int) bool { return isMissing(port) && !slices.Contains(shared, port) })
		}
	}

	for _, port := range served {
		delete(problems, port)
	}
	return problems
}

func (p *internalPorts) bridges() []docker.Bridge {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Collect(maps.Keys(p.open))
}

// run keeps the bridges of this node's linked containers open, through restarts of the node and of the engine.
// It follows the state, not the agent, which does nothing without a quorum.
func (p *internalPorts) run(ctx context.Context) {
	if p.engine == nil {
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
func (p *internalPorts) closeRemoved() {
	p.mu.Lock()
	defer p.mu.Unlock()

	for b := range p.open {
		if !b.Exists() {
			p.proxy.CloseBridge(b.Gateway, b.Device)
			delete(p.open, b)
		}
	}
}

// openMissing opens the bridges that linked containers lack. It returns the failures by networks, and
// logs those that differ from the last pass's.
func (p *internalPorts) openMissing(ctx context.Context, before map[string]string) map[string]string {
	failures := map[string]string{}
	for networks, t := range linkedContainers(p.state(), p.node) {
		if p.serves(networks) {
			continue
		}

		_, err := p.Host(ctx, t)
		if err == nil || ctx.Err() != nil {
			continue
		}

		failures[networks] = err.Error()
		if before[networks] != err.Error() {
			p.log.Warn("containers cannot reach their links or durable keys; will retry", "template", t.Name, "error", err)
		}
	}
	return failures
}

func (p *internalPorts) serves(networks string) bool {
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
