package node_test

import (
	"cmp"
	"context"
	"maps"
	"net/netip"
	"slices"
	"testing"

	"github.com/pacelinehq/paceline/cmd/node"
	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/durablekeys/keyservice"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/sys/socket"
	"github.com/pacelinehq/paceline/internal/testing/harness"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/fake"
)

// The level must not pass that of a predecessor which may still have to return. Only an operator's hold is reported.
func TestTakeoverHoldsTheFeatureLevel(t *testing.T) {
	t.Parallel()
	const previous = fsm.OldestLevel
	for name, c := range map[string]struct{ predecessor, hold, shown int }{
		"without a hold":     {predecessor: previous},
		"with the same hold": {predecessor: previous, hold: previous, shown: previous},
		"with a higher hold": {predecessor: previous, hold: fsm.NewestLevel},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			configs := threeConfigs(t)
			other := startWith(t, false, configs[:2])[0].Cluster()
			successor := startWith(t, false, configs[2:], func(cfg *config.Config, env *node.Environment) {
				cfg.HoldFeatureLevel = c.hold
				env.Sockets, env.Takeover = socket.NewSet(nil), &node.Takeover{Level: c.predecessor}
			})[0]
			shown := func() (level int) {
				for _, m := range other.Status().Members {
					level = max(level, m.HeldFeatureLevel)
				}
				return level
			}

			eventually(t, "the level is the predecessor's", func() bool { return other.State().Level() >= c.predecessor })
			if level := other.State().Level(); level != c.predecessor || shown() != c.shown {
				t.Fatalf("during the takeover the level is %d, and a hold of %d is shown", level, shown())
			}

			successor.CompleteTakeover(t.Context())
			eventually(t, "only the operator holds the level", func() bool {
				return other.State().Level() == cmp.Or(c.hold, fsm.NewestLevel) && shown() == c.shown
			})
		})
	}
}

// A later version takes the sockets by these names.
func TestSocketNames(t *testing.T) {
	t.Parallel()
	sockets := socket.NewSet(nil)
	startWith(t, true, threeConfigs(t)[:1], func(cfg *config.Config, env *node.Environment) {
		cfg.DNSAddr, env.Sockets = "127.0.0.1:0", sockets
	})

	held, err := sockets.Hold()
	must(t, err)
	defer sockets.Release()
	want := []string{"api", "dns tcp", "dns udp", "proxy public 0", "redis-addr", "redis-cluster-addr"}
	if got := slices.Sorted(maps.Keys(held)); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// The leader must wait for a successor that dies after it has registered, and a run must not begin in one that may be killed.
func TestSuccessorKeepsTheGraceAndHoldsRunsUntilItIsComplete(t *testing.T) {
	t.Parallel()
	cfg := threeConfigs(t)[0]
	cfg.BootstrapExpect, cfg.Join = 1, nil
	sockets := socket.NewSet(nil)
	start := func(takeover *node.Takeover) *node.Node {
		return startWith(t, true, []config.Config{cfg}, func(_ *config.Config, env *node.Environment) {
			env.Sockets, env.Takeover = sockets, takeover
		})[0]
	}
	hasGrace := func(n *node.Node) bool {
		row, _ := n.Cluster().State().Nodes.Get(cfg.Name)
		return !row.GraceUntil.IsZero() && !row.Stopping
	}

	old := start(nil)
	eventually(t, "the node is ready", func() bool { return old.Unready() == "" })
	propose(t, []*node.Node{old}, template("web", fsm.HealthCheck{Type: fsm.CheckNone}), group("web", 0))
	_, err := sockets.Hold()
	must(t, err)
	must(t, old.Yield(func(context.Context, fsm.Command) (fsm.Result, error) { return fsm.Result{}, context.Canceled }, nil))

	next := start(&node.Takeover{Level: fsm.NewestLevel})
	if next.API() != old.API() || next.LocalToken() != old.LocalToken() || !hasGrace(old) || !hasGrace(next) {
		t.Errorf("the API was at %s and is at %s; the grace was %t and is %t", old.API(), next.API(), hasGrace(old), hasGrace(next))
	}

	propose(t, []*node.Node{next}, fsm.StartRun{Group: "web", Command: []string{"/migrate"}})
	runIs := func(state fsm.RunState) func() bool {
		return func() bool {
			r, err := next.Cluster().State().LookupRun("web", 1)
			return err == nil && r.State == state
		}
	}
	eventually(t, "the run is planned", runIs(fsm.RunPlanned))
	propose(t, []*node.Node{next}, template("other", fsm.HealthCheck{Type: fsm.CheckNone})) // time for the agent to claim it
	if !runIs(fsm.RunPlanned)() {
		t.Error("the run has begun before the takeover was complete")
	}

	next.CompleteTakeover(t.Context())
	if hasGrace(next) {
		t.Error("the grace has outlasted the takeover")
	}
	eventually(t, "the run has begun", runIs(fsm.RunRunning))
}

func durableService() *fsm.Service {
	return &fsm.Service{Hosts: []string{"lots.test"}, RouteByShard: &fsm.ShardRoute{Key: "path:2", Durable: true}}
}

// Whoever takes the old port can collect the owners' tokens.
func TestOwnersOfDurableKeysOutliveOnlyATakeoverThatKeepsTheirPort(t *testing.T) {
	t.Parallel()
	cfg := threeConfigs(t)[0]
	cfg.BootstrapExpect, cfg.Join = 1, nil
	cfg.KeysPort = int(netip.MustParseAddrPort(harness.FreeAddr(t)).Port())
	sockets, machine := socket.NewSet(nil), fake.New("process", fake.Hooks{})
	start := func(takeover *node.Takeover) *node.Node {
		return startWith(t, true, []config.Config{cfg}, func(_ *config.Config, env *node.Environment) {
			env.Sockets, env.Takeover, env.Drivers = sockets, takeover, []driver.Driver{machine}
		})[0]
	}

	n := start(nil)
	eventually(t, "the level has risen", func() bool { return n.Unready() == "" && n.Cluster().State().Level() == fsm.NewestLevel })
	lots := group("lots", 1)
	lots.Group.Service = durableService()
	propose(t, []*node.Node{n}, template("lots", fsm.HealthCheck{Type: fsm.CheckNone}), lots)
	var owners []*fsm.Instance
	eventually(t, "the owner runs", func() bool {
		owners = keyservice.Owners(n.Cluster().State(), cfg.Name)
		return len(owners) == 1
	})

	for _, movesPort := range []bool{false, true} {
		_, err := sockets.Hold()
		must(t, err)
		must(t, n.Yield(func(context.Context, fsm.Command) (fsm.Result, error) { return fsm.Result{}, context.Canceled }, nil))
		n = start(&node.Takeover{Level: fsm.NewestLevel, MovesKeysPort: movesPort})
		n.CompleteTakeover(t.Context())

		if owner, _ := n.Cluster().State().Instances.Get(owners[0].ID); owner.State.Terminal() != movesPort {
			t.Fatalf("the port has moved: %t; the owner is %s: %s", movesPort, owner.State, owner.Reason)
		}
	}
}

func TestNodeWithoutAPIYields(t *testing.T) {
	t.Parallel()
	cfg := threeConfigs(t)[0]
	cfg.BootstrapExpect, cfg.Join = 1, nil
	n := startWith(t, false, []config.Config{cfg})[0]
	eventually(t, "the node is ready", func() bool { return n.Unready() == "" })

	if token := n.LocalToken(); token != "" {
		t.Errorf("the local token is %q", token)
	}
	must(t, n.Yield(func(context.Context, fsm.Command) (fsm.Result, error) { return fsm.Result{}, context.Canceled }, nil))
}
