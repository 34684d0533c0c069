package internalport_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/cmd/node/remote"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/routing/internalport"
	"github.com/pacelinehq/paceline/scaling/driver/docker"
)

const dbPort = 5432

var (
	internalLoopback = netip.MustParseAddr("127.0.0.9")
	// liveBridge exists on every Linux machine, and removedBridge on none.
	liveBridge    = docker.Bridge{Gateway: netip.MustParseAddr("127.0.0.1"), Device: "lo"}
	removedBridge = docker.Bridge{Gateway: netip.MustParseAddr("198.18.0.1"), Device: "br-removed"}
	inContainer   = &fsm.Template{Driver: fsm.DriverDocker}
)

// bridgeHost is the proxy and the engine of a node. The proxy has one internal port, dbPort.
type bridgeHost struct {
	mu      sync.Mutex
	bridge  docker.Bridge // the engine's; zero while it is down
	asked   int
	bridges map[netip.Addr]string // the proxy's
	taken   netip.Addr            // where somebody else has the port
}

func (h *bridgeHost) locked(do func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	do()
}

func (h *bridgeHost) Bridge(context.Context, []string) (b docker.Bridge, err error) {
	h.locked(func() {
		h.asked++
		b = h.bridge
	})
	if b.Device == "" {
		return b, errors.New("the engine is down")
	}
	return b, nil
}

func (h *bridgeHost) OpenBridge(addr netip.Addr, device string) error {
	h.locked(func() { h.bridges[addr] = device })
	return nil
}

func (h *bridgeHost) CloseBridge(addr netip.Addr, _ string) {
	h.locked(func() { delete(h.bridges, addr) })
}

func (h *bridgeHost) InternalPortOpen(addr netip.Addr, port int) (open bool) {
	h.locked(func() { open = addr == internalLoopback || h.bridges[addr] != "" })
	return open && port == dbPort && addr != h.taken
}

func (h *bridgeHost) PortErrors() map[int]string {
	if h.taken.IsValid() {
		return map[int]string{dbPort: "address already in use"}
	}
	return nil
}

// linkedCluster has the nodes n1 and n2, and a linked container on n1. Only n2 responds to calls.
type linkedCluster struct {
	*fsmtest.Cluster
	handler remote.Handler
}

func (c *linkedCluster) Handle(_ string, h remote.Handler) { c.handler = h }

func (c *linkedCluster) Call(ctx context.Context, name, _ string, request []byte) ([]byte, error) {
	if name != "n2" || c.handler == nil {
		return nil, errors.New("no response")
	}
	return c.handler(ctx, request)
}

func newLinkedCluster() *linkedCluster {
	c := &linkedCluster{Cluster: fsmtest.New()}
	c.Must(fsm.InitCluster{ID: "c1"}, fsm.RaiseLevel{To: fsm.NewestLevel})
	for _, name := range []string{"n1", "n2"} {
		c.Must(fsm.RegisterNode{Node: fsm.Node{Name: name, Incarnation: 1, Drivers: []string{fsm.DriverDocker}}})
	}

	c.Group("db", &fsm.Service{Internal: &fsm.InternalListener{Port: dbPort}})
	c.Must(fsm.PutTemplate{Template: fsm.Template{Name: "shop", Driver: fsm.DriverDocker, Image: "shop", Links: []fsm.Link{{Group: "db"}}}})
	c.Must(fsm.PutGroup{Group: fsm.Group{Name: "shop", Template: "shop", MaxSize: 1}})
	c.Run("shop", "shop-1", "n1", "127.0.0.1:20000", fsm.Healthy)
	return c
}

// newPorts returns the internal ports of a node on the machine "here". Its port for durable keys is dbPort.
func newPorts(node string, c *linkedCluster, h *bridgeHost) *internalport.Ports {
	return internalport.New(internalport.Config{
		Node: node, State: c.State, Loopback: internalLoopback, KeysPort: dbPort, Proxy: h, Engine: h,
		Neighbors: remote.NewBridges(c, "here"), Log: slog.New(slog.DiscardHandler),
	})
}

func TestBridgesFollowTheContainersOfANode(t *testing.T) {
	if !liveBridge.Exists() {
		t.Skip("needs the device lo")
	}

	synctest.Test(t, func(t *testing.T) {
		c := newLinkedCluster()
		h, other := &bridgeHost{bridges: map[netip.Addr]string{}}, &bridgeHost{bridge: liveBridge, bridges: map[netip.Addr]string{}}
		go newPorts("n1", c, h).Run(t.Context())
		go newPorts("n2", c, other).Run(t.Context())

		after := func(what string, b docker.Bridge, want ...string) (asked int) {
			t.Helper()
			h.locked(func() { h.bridge = b })
			synctest.Sleep(5 * time.Second)

			h.locked(func() {
				asked = h.asked
				if got := slices.Collect(maps.Values(h.bridges)); !slices.Equal(got, want) {
					t.Errorf("after %s, the open bridges are %q, want %q", what, got, want)
				}
			})
			return asked
		}

		after("a start without the engine", docker.Bridge{})
		after("the engine's start", removedBridge, "br-removed")
		asked := after("its restart with another bridge", liveBridge, "lo")
		if after("its next failure", docker.Bridge{}, "lo") != asked {
			t.Error("the engine is asked about a bridge that is open")
		}

		other.locked(func() {
			if len(other.bridges) > 0 {
				t.Error("a node without containers has opened a bridge")
			}
		})
	})
}

func TestAPortOnASharedBridge(t *testing.T) {
	const inUse = "address already in use"
	for _, c := range []struct {
		name    string
		taken   netip.Addr // at n1
		machine string     // of n2
		holds   bool       // n2 has the port on its bridge
		want    string     // for launches
		reports string
	}{
		{"this node has it", netip.Addr{}, "here", false, "", ""},
		{"a node on this machine has it", liveBridge.Gateway, "here", true, "", ""},
		{"another program has it", liveBridge.Gateway, "here", false, inUse, inUse},
		{"a node on another machine has the same gateway", liveBridge.Gateway, "there", true, inUse, inUse},
		{"two nodes have one --internal-addr", internalLoopback, "here", true, "", inUse}, // which Unopened leaves out
		{"a node on another machine has the same --internal-addr", internalLoopback, "there", true, inUse, inUse},
	} {
		cluster := newLinkedCluster()
		sibling := &bridgeHost{bridges: map[netip.Addr]string{}}
		if c.holds {
			sibling.bridges[liveBridge.Gateway] = liveBridge.Device
		}
		remote.NewBridges(cluster, c.machine).Serve(sibling)

		h := &bridgeHost{bridge: liveBridge, bridges: map[netip.Addr]string{}, taken: c.taken}
		ports := newPorts("n1", cluster, h)

		var problems error
		for template, want := range map[*fsm.Template]netip.Addr{inContainer: liveBridge.Gateway, {Driver: "process"}: internalLoopback} {
			host, err := ports.Host(t.Context(), template)
			if err != nil || host != want.String() {
				t.Fatalf("%s: driver %s gets %q, %v", c.name, template.Driver, host, err)
			}
			problems = errors.Join(problems, ports.Check(t.Context(), host, dbPort))
		}

		if (problems != nil || c.want != "") && fmt.Sprint(problems) != c.want {
			t.Errorf("%s: launches get %v, want %q", c.name, problems, c.want)
		}
		if got := ports.PortErrors()[dbPort]; got != c.reports {
			t.Errorf("%s: the node reports %q, want %q", c.name, got, c.reports)
		}
	}
}

// Once no service has the port, the neighbor is behind, and its listener still belongs to the former service.
func TestANeighborsListenerIsNoPortForDurableKeys(t *testing.T) {
	withoutService := &linkedCluster{Cluster: fsmtest.New()}
	withoutService.Node(fsm.Node{Name: "n2"})

	for cluster, wantOpen := range map[*linkedCluster]bool{newLinkedCluster(): true, withoutService: false} {
		remote.NewBridges(cluster, "here").Serve(&bridgeHost{})
		h := &bridgeHost{taken: internalLoopback}
		ports := newPorts("n1", cluster, h)
		if err := ports.Check(t.Context(), internalLoopback.String(), dbPort); (err == nil) != wantOpen {
			t.Errorf("want open %v, got %v", wantOpen, err)
		}
	}
}

// The caller closes the inherited sockets when AwaitBridges returns.
func TestInheritedSocketsStayOpenForContainersWithDurableKeys(t *testing.T) {
	durable := func(host string) *fsm.Service {
		return &fsm.Service{Hosts: []string{host}, RouteByShard: &fsm.ShardRoute{Key: "path:2", Durable: true}}
	}

	synctest.Test(t, func(t *testing.T) {
		c := newLinkedCluster()
		c.Node(fsm.Node{Name: "n1", Incarnation: 1, Drivers: []string{"process", fsm.DriverDocker}})
		c.Group("lots", durable("lots.test"))
		c.Run("lots", "lots-1", "n1", fsmtest.Address, fsm.Healthy)
		c.AddContainers(fsm.Group{Name: "rooms", Service: durable("rooms.test")})
		c.Run("rooms", "rooms-1", "n2", fsmtest.Address, fsm.Healthy)

		for _, row := range []struct {
			name, node string
			bridge     docker.Bridge
			waits      bool
		}{
			{"a linked container, and a process with durable keys", "n1", docker.Bridge{}, false},
			{"a container with durable keys", "n2", docker.Bridge{}, true},
			{"its bridge opens", "n2", liveBridge, false},
		} {
			ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
			newPorts(row.node, c, &bridgeHost{bridge: row.bridge, bridges: map[netip.Addr]string{}}).AwaitBridges(ctx, time.Minute)
			if waited := ctx.Err() != nil; waited != row.waits {
				t.Errorf("%s: waited for an hour: %t", row.name, waited)
			}
			cancel()
		}
	})
}
