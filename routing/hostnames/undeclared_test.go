package hostnames_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/routing/hostnames"
)

var shopAPI = fsm.Group{Name: "shop-api", Project: "shop", AllPorts: true, MaxSize: 9}

// listing is the directory of node n1, in a cluster whose instances accept no connection to a published port.
type listing struct {
	*fsmtest.Cluster
	t         *testing.T
	directory *hostnames.Directory

	// networks and engineErr are the engine's response about a relay.
	networks  []string
	engineErr error
	// dialErr fails each connection to a listed port; dials counts them.
	dialErr   error
	dials     int
	failsHere string
}

func newListing(t *testing.T) *listing {
	l := &listing{Cluster: fsmtest.New(), t: t, networks: []string{"project.shop"}}
	l.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel})
	l.Node(fsm.Node{Name: "n1"})
	l.Node(fsm.Node{Name: "n2"})

	l.directory = hostnames.New(hostnames.Config{
		Node: "n1", Cluster: l.Cluster, Logger: slog.New(slog.DiscardHandler),
		Stale:         func() time.Duration { return 0 },
		FailsLocally:  func(id string) bool { return id == l.failsHere },
		RelayNetworks: func(context.Context, string) ([]string, error) { return l.networks, l.engineErr },
		DialListed: func(context.Context, *fsm.Instance, int) (*net.TCPConn, error) {
			l.dials++
			return nil, l.dialErr
		},
	}).Directory()
	return l
}

// want checks that a relay has port 9000 open, and to which instances its connections go; or that it has not.
func (l *listing) want(relay string, instances ...string) {
	l.t.Helper()
	for ports := range l.directory.Ports(l.t.Context(), relay) {
		if slices.Contains(ports, 9000) != (len(instances) > 0) {
			l.t.Errorf("relay %s has the ports %v", relay, ports)
		}
		break
	}
	l.wantDials(relay, instances...)
}

func (l *listing) wantDials(relay string, instances ...string) {
	l.t.Helper()
	got := map[string]bool{}
	for range 40 {
		if _, label, err := l.directory.Dial(l.t.Context(), relay, 9000); err == nil {
			id, _, _ := strings.Cut(label, ",")
			got[id] = true
		}
	}

	if !slices.Equal(slices.Sorted(maps.Keys(got)), instances) {
		l.t.Errorf("%s:9000 leads to %v, want %v", relay, got, instances)
	}
}

func TestAnUndeclaredPortLeadsToTheInstancesThatListIt(t *testing.T) {
	l := newListing(t)
	l.RunListening(shopAPI, "other", "n1", 9001)
	l.want("shop-api")

	for _, id := range []string{"a", "b", "sick"} {
		l.RunListening(shopAPI, id, "n2", 9000)
	}
	l.Report("sick", fsm.Running, fsm.Unhealthy)
	l.want("shop-api", "a", "b")

	l.Drain("a", fsm.Healthy)
	l.Drain("b", fsm.Healthy)
	l.want("shop-api", "sick")

	l.RunListening(fsm.Group{Name: "shop-old", Project: "shop"}, "old", "n1", 9000)
	l.want("shop-old")
}

func TestAnUnreachableNodeIsTriedOnce(t *testing.T) {
	for err, want := range map[error]int{errors.New("refused"): 3, fsm.Errorf(fsm.Unavailable, "node", "n2", "is silent"): 1} {
		l := newListing(t)
		l.dialErr = err
		for k := range 3 {
			l.RunListening(shopAPI, fmt.Sprint("api", k), "n2", 9000)
		}

		if _, _, got := l.directory.Dial(t.Context(), "shop-api", 9000); !errors.Is(got, err) || l.dials != want {
			t.Errorf("%d attempts end with %v, want %d and %v", l.dials, got, want, err)
		}
	}
}

func TestALinkFromOutsideTheProjectReachesNoUndeclaredPort(t *testing.T) {
	for _, outsider := range []fsm.Group{{Name: "mail", MaxSize: 2}, {Name: "blog-web", Project: "blog", MaxSize: 2}} {
		l := newListing(t)
		linked := shopAPI
		linked.Service = &fsm.Service{Internal: &fsm.InternalListener{}}
		l.RunListening(linked, "api", "n2", 9000)

		// A member's link changes nothing, nor does an outsider on another node.
		l.AddContainers(fsm.Group{Name: "shop-web", Project: "shop"}, "shop-api")
		l.AddContainers(outsider, "shop-api")
		l.Run("shop-web", "web", "n1", fsmtest.Address, fsm.Healthy)
		l.Run(outsider.Name, "far", "n2", fsmtest.Address, fsm.Healthy)
		l.networks = []string{"project.shop", "group.shop-web"}
		l.want("shop-api", "api")

		l.Run(outsider.Name, "near", "n1", fsmtest.Address, fsm.Healthy)
		l.want("shop-api")

		// The state has ended the outsider, but the relay is still in its network.
		l.Report("near", fsm.Failed, "")
		for _, network := range []string{"group." + outsider.Name, "group.deleted"} {
			l.networks = []string{"project.shop", network}
			l.wantDials("shop-api")
		}

		l.networks, l.engineErr = nil, errors.New("the engine is not responding")
		l.wantDials("shop-api")

		l.engineErr = nil
		l.want("shop-api", "api")
	}
}

func TestUndeclaredPortsFollowTheTrafficCheck(t *testing.T) {
	l := newListing(t)
	for name, set := range map[string]string{"shop-db1": "db", "shop-db2": "db", "shop-alone": ""} {
		check := &fsm.HealthCheck{Type: fsm.CheckHTTP, Path: "/primary"}
		l.Must(
			fsm.PutTemplate{Template: fsm.Template{Name: name, Driver: fsm.DriverDocker, Image: "app", TrafficCheck: check}},
			fsm.PutGroup{Group: fsm.Group{Name: name, Template: name, Project: "shop", Set: set, AllPorts: true, MinSize: 1, MaxSize: 1, Desired: 1}},
		)
	}
	l.RunListening(fsm.Group{Name: "shop-db1"}, "db1", "n1", 9000)
	l.RunListening(fsm.Group{Name: "shop-db2"}, "db2", "n2", 9000)
	l.RunListening(fsm.Group{Name: "shop-alone"}, "alone", "n2", 9000)

	// All begin as failing. Members must still reach each other, or none would ever pass.
	l.want("shop.db")
	l.want("shop-db2", "db2")
	l.want("shop-alone")

	l.ReportTraffic("db1", fsm.CheckPassing)
	l.want("shop.db", "db1")

	l.failsHere = "db1"
	l.wantDials("shop.db")
}

func TestALeftoverOutsiderReachesNoGroupThatIsNoLongerInternal(t *testing.T) {
	l := newListing(t)
	l.RunListening(shopAPI, "api", "n2", 9000)

	l.networks = []string{"project.shop", "group.mail"}
	l.wantDials("shop-api")

	l.networks = []string{"project.shop"}
	l.wantDials("shop-api", "api")
}
