package hostnames_test

import (
	"context"
	"fmt"
	"iter"
	"log/slog"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/internal/testing/harness"
	"github.com/pacelinehq/paceline/routing/hostnames"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

type scene struct {
	*fsmtest.Cluster
	t       *testing.T
	service *hostnames.Service
	proxy   string
	// failsHere has the ID of the instance whose check fails on the node, and stale the age of the node's state.
	failsHere atomic.Value
	stale     atomic.Int64
}

func newScene(t *testing.T) *scene {
	s := &scene{Cluster: fsmtest.New(), t: t}
	s.Clock = func() time.Time { return time.Now().Add(-time.Hour) } // so that a test can launch in the past
	s.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel})
	s.Node(fsm.Node{Name: "n1", Drivers: []string{"docker"}})
	s.Clock = nil

	s.proxy, _ = s.listen("127.0.0.1:0")
	s.service = hostnames.New(hostnames.Config{
		Node: "n1", Cluster: s.Cluster, Dir: t.TempDir(), Logger: slog.New(slog.DiscardHandler),
		ProxyAddress: func(context.Context, int) string { return s.proxy },
		FailsLocally: func(id string) bool { return s.failsHere.Load() == id },
		Stale:        func() time.Duration { return time.Duration(s.stale.Load()) },
	})

	var running sync.WaitGroup
	running.Go(func() { s.service.Run(t.Context(), func(context.Context) error { return nil }) })
	t.Cleanup(running.Wait)
	return s
}

// listen starts a server that greets, and counts its connections.
func (s *scene) listen(address string) (string, *atomic.Int64) {
	l, err := net.Listen("tcp", address)
	if err != nil {
		s.t.Fatal(err)
	}

	var connections atomic.Int64
	var serving sync.WaitGroup
	serving.Go(func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			connections.Add(1)
			_, _ = conn.Write([]byte("hello"))
			_ = conn.Close()
		}
	})
	s.t.Cleanup(func() { _ = l.Close(); serving.Wait() })
	return l.Addr().String(), &connections
}

// group adds a group of containers that listen on 5432.
func (s *scene) group(g fsm.Group, change func(*fsm.Template)) {
	t := fsm.Template{Name: g.Name, Driver: "docker", Image: "app", Networking: &fsm.Networking{ContainerPort: 5432}}
	if change != nil {
		change(&t)
	}

	g.Template, g.MaxSize = g.Name, max(g.MaxSize, 1)
	s.Must(fsm.PutTemplate{Template: t}, fsm.PutGroup{Group: g})
}

// watch returns a check of the next list of a group's ports.
func (s *scene) watch(group string) func(want ...int) {
	ctx, cancel := context.WithTimeout(s.t.Context(), time.Minute)
	next, stop := iter.Pull(s.service.Directory().Ports(ctx, group))
	s.t.Cleanup(func() { cancel(); stop() })

	return func(want ...int) {
		s.t.Helper()
		if got, ok := next(); !ok || !slices.Equal(got, want) {
			s.t.Fatalf("the ports of %s are %v (%t), want %v", group, got, ok, want)
		}
	}
}

// wantDials checks where some connections to a port go; "" stands for an error.
func (s *scene) wantDials(group string, port int, want ...string) {
	s.t.Helper()
	got := map[string]bool{}
	for range 40 {
		conn, _, err := s.service.Directory().Dial(s.t.Context(), group, port)
		if err != nil {
			got[""] = true
			continue
		}
		got[conn.RemoteAddr().String()] = true
		_ = conn.Close()
	}

	if slices.Sort(want); !slices.Equal(slices.Sorted(maps.Keys(got)), want) {
		s.t.Errorf("%s:%d leads to %v, want %v", group, port, got, want)
	}
}

func TestPortOpensWhenAnInstanceListens(t *testing.T) {
	s := newScene(t)
	s.group(fsm.Group{Name: "shop-db", Project: "shop"}, nil)
	address := harness.FreeAddr(t)
	s.Run("shop-db", "01A", "n1", address, fsm.Healthy) // it has no check
	wantPorts := s.watch("shop-db")
	wantPorts()

	_, connections := s.listen(address)
	wantPorts(5432)

	s.Report("01A", fsm.Running, fsm.Unknown)
	s.watch("shop-db")(5432)
	if n := connections.Load(); n > 1 { // a probe of a busy server ends before that has counted it
		t.Errorf("the port was probed %d times", n)
	}

	s.Drain("01A", fsm.Healthy)
	wantPorts()
}

func TestConnectionsPreferHealthyInstances(t *testing.T) {
	s := newScene(t)
	s.group(fsm.Group{Name: "shop-db", Project: "shop", MaxSize: 3}, nil)

	var addresses []string
	for k, health := range []fsm.Health{fsm.Healthy, fsm.Healthy, fsm.Unhealthy} {
		address, _ := s.listen("127.0.0.1:0")
		addresses = append(addresses, address)
		s.Run("shop-db", fmt.Sprint("0", k), "n1", address, health)
	}
	s.watch("shop-db")(5432)
	s.wantDials("shop-db", 5432, addresses[0], addresses[1])
	s.wantDials("shop-db", 22, "")

	s.Drain("00", fsm.Healthy)
	s.Drain("01", fsm.Healthy)
	s.wantDials("shop-db", 5432, addresses[2])
}

func TestInternalServiceGoesThroughTheProxy(t *testing.T) {
	s := newScene(t)
	s.group(fsm.Group{Name: "api", Desired: 1, Service: &fsm.Service{Internal: &fsm.InternalListener{}}}, nil)
	s.watch("api")(5432, fsm.FirstInternalPort) // the proxy holds requests until there is an instance
	s.wantDials("api", 5432, s.proxy)

	s.group(fsm.Group{Name: "public", Service: &fsm.Service{}}, nil)
	s.Run("public", "01A", "n1", s.proxy, fsm.Healthy)
	s.wantDials("public", 5432, "")
}

func TestOldStateClosesNoPort(t *testing.T) {
	s := newScene(t)
	s.Unconfirmed.Store(true)

	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	for ports := range s.service.Directory().Ports(ctx, "shop-db") {
		t.Errorf("a state that lacks the group has the ports %v", ports)
	}
}

// A container that chooses its host name, or has links, shares its network with no other group.
func TestNetworks(t *testing.T) {
	s := newScene(t)
	link := func(t *fsm.Template) { t.Links = []fsm.Link{{Group: "cache"}} }
	s.group(fsm.Group{Name: "cache", Service: &fsm.Service{Internal: &fsm.InternalListener{}}}, nil)
	s.group(fsm.Group{Name: "mail"}, link)
	s.group(fsm.Group{Name: "shop-db", Project: "shop"}, nil)
	s.group(fsm.Group{Name: "shop-web", Project: "shop", MaxSize: 2}, link)
	s.group(fsm.Group{Name: "shop-evil", Project: "shop"}, func(t *fsm.Template) { t.Container = &fsm.Container{Hostname: "db"} })

	for group, want := range map[string]string{
		"cache": " false []", "mail": "group.mail false []",
		"shop-db": "project.shop true [db]", "shop-web": "group.shop-web true []", "shop-evil": "group.shop-evil true [evil]",
	} {
		s.Run(group, group, "n1", s.proxy, fsm.Healthy)
		network, isRequired := s.service.NetworkOf(group)
		if got := fmt.Sprintf("%s %t %v", network, isRequired, s.service.OwnNames(group)); got != want {
			t.Errorf("%s: %q, want %q", group, got, want)
		}
	}

	networks := s.service.Networks()
	if len(networks) != 4 || networks["project.shop"]["cache"] != "" || networks["group.shop-web"]["cache"] != "cache" || len(networks["group.mail"]) != 1 {
		t.Errorf("the networks are %v", networks)
	}
}
